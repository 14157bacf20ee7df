// Command manyfiles creates any number of empty files, 1,000 in each directory, and prints how long
// that took. It uses a mount without a kernel, which is several times as fast as a real mount.
//
//	manyfiles -state DIR -files N HOST:PORT
//
// DIR holds the identity and keys of a machine that has joined the cluster. scripts/bench-memory
// runs this command.
package main
