// Package memnet is a network in memory, for tests in virtual time. Virtual time passes only while
// every goroutine waits for another goroutine, so a real socket would stop it.
//
// A Network joins machines, which have IP addresses. A Host is one process on a machine; it gives
// the product a client.Network, and its connections end when it is killed. Port 0 takes a free
// port, and an absolute path is a Unix socket without a file. The simulation builds a Network of
// many machines, and cuts and delays them. Other tests call Run, which gives them one machine.
//
// The package has no goroutines. A Host's lock comes before the Network's lock and a pipe's lock.
package memnet
