// Package opstest runs random operations on volumes and compares the results with a model. The
// tests of package ops, and of the layers below and above it, use it.
package opstest
