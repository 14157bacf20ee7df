// Package destination turns the DEST of a command line into an offsite.Destination. It reads
// addresses (address.go), finds credentials (spec.go), and keeps the destinations that 'lcfs
// offsite add' has saved on this machine (saved.go).
//
// An address has one spelling and no secret, so it names its destination in messages and on the
// masters. A saved name counts only on its machine.
package destination
