// Package disktest mounts small filesystem images for tests, and fills them.
package disktest
