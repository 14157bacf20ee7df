// Package cluster starts real clusters for tests, through scripts/cluster-up. Each server and each
// mount is a separate process, which a test may kill or stop.
//
//	c := cluster.New(t, cluster.Config{Masters: 1, Chunkservers: 3, Replicas: 2, Mounts: 2})
//	… use c.Mounts[0] like any directory …
//	c.Kill(t, "chunkserver-1")
//	cluster.Wait(t, "all chunks to be healthy", func() error { … c.Status() … })
//	c.Up(t) // restarts the processes that are not running
//
// A cluster ends with its test, or with the test's process, however that process ends. A guard
// process holds the other end of a pipe and runs scripts/cluster-down when the pipe closes. So
// nothing stays mounted or running.
//
// A test fails if a mount has lost a change or begun a new session, unless the test has caused a
// fault and expects that: see ExpectLoss. The cluster reads the mounts' logs when it ends.
//
// Without root or /dev/fuse, the tests are skipped and say so. With CI=true they are never skipped.
package cluster
