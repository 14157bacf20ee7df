// Package term holds the resources that all parts of a leader share for one term: the state, the
// log, the clock, the secrets, and the goroutines that end with the term.
//
// The package decides nothing. It caches the cluster's settings (Cluster); code that changes them
// calls ReadCluster. The leader's other knowledge is in the packages that import this one.
//
// # Goroutines and locks
//
// Every goroutine that Go starts must heed Done, and ends before Stop returns. Term's lock guards
// only the flag that the term is over. Any method may be called under any lock, except View,
// Propose and the function that Submit returns: these wait for the state or the log.
package term
