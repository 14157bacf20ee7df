// Package oldkeys makes the keyrings of volumes that a release up to 0.4 has created. Such a volume
// is open: it serves the mounts of 0.1, and the tests that pose as one.
package oldkeys
