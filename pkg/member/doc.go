// Package member runs the gossip by which masters and chunkservers notice within seconds that a
// server has died. It is the only package that imports serf.
//
// Gossip is only a hint. An event may start a probe or shorten a wait. An event never ends a probe
// or a wait, and never changes the cluster's state. A server's address and rights come from mTLS,
// never from gossip. Left means that a process said goodbye, not that its server was drained.
//
// All members share one key, which comes over an authenticated control stream and changes when a
// server leaves (Pool.SetKey). The cluster's id is the gossip's label, so neighbouring clusters
// never mix. A Pool refuses members that Config.Enrolled does not know. It limits the number of
// TCP connections that it accepts, and their bytes (transport.go).
//
// Goroutines: serf's own, and two per Pool, which admit connections and forward events; all end
// with Close. Nothing is kept on disk.
package member
