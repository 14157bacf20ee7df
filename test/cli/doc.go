// Package cli tests bin/lcfs as a person uses it: mounting without a cluster, attaching,
// unmounting in all ways, bad input, keys on a second machine, full disks and little memory. Each
// test runs in a directory of its own, which a guard process cleans up however the test ends.
package cli
