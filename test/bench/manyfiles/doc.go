// Command manyfiles creates any number of empty files, by default 1,000 in each directory, and
// prints how long that took. It uses a mount without a kernel, which is several times as fast as a
// real mount.
//
//	manyfiles -state DIR -files N [-each N] HOST:PORT
//
// DIR holds the identity and keys of a machine that has joined the cluster. scripts/bench-memory
// and scripts/bench-names run this command.
package main
