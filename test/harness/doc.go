// Package harness has the small tools that tests of many kinds share: the reader of seeds and other
// numbers in the environment, virtual time and the way to wait in it, a guard process that cleans
// up after a test, and a way to run commands. It imports nothing of lcfs.
//
// Larger tools have their own folders below this one. Clusters of processes come from test/cluster,
// and so does the way to wait for them, cluster.Wait.
package harness
