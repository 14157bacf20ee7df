// Package term holds the resources that all parts of a leader share for one term: the state, the
// log, the clock, the secrets, and the goroutines that end with the term.
//
// The package caches the cluster's settings (Cluster); code that changes them calls ReadCluster. It
// stores the names of the servers' machines (hosts.go), and notices when the process has stood
// still (stall.go) or its clock is ahead (clock.go). The leader's other knowledge is in the
// packages that import this one.
//
// # Goroutines and locks
//
// Every goroutine that Go starts must heed Done, and ends before Stop returns. Term.mu guards only
// the flag that the term is over, and hosts.mu and witnesses.mu only their own fields. Any method
// may be called under any lock, except View, Propose, StoreHosts and the function that Submit
// returns: these wait for the state or the log.
package term
