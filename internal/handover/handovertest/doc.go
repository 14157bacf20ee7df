// Package handovertest shows a test the shared memory that the next process would find.
package handovertest
