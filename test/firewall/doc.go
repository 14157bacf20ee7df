// Package firewall tests a cluster whose machines cannot all reach one another: a port is closed, a
// machine has lost power or has a new address, a name server is silent, or a server's directory
// runs on two machines.
//
//	c := newCluster(t)
//	c.ClosePort(3, 9410)
//	c.WaitFor(1, "chunkserver-3")
//	c.OpenPort(3, 9410)
//
// A machine is a network namespace with a host name, and has a real master and chunkserver on the
// usual ports. All machines see the host's files. Their network is not visible on the host. No
// process, mount or file outlasts the test's process, however that process ends.
//
// The tests need root, ip and nft, and are skipped without them or with -short. With CI=true they
// fail instead if something is missing.
package firewall
