// Package reach finds the chunkservers to which a process cannot connect, mostly because a firewall
// closes their port. Heartbeats cannot show that: a chunkserver opens its control stream itself.
// Mounts, chunkservers and the leader each have a Prober, and the leader gathers their findings
// (master/internal/chunkservers/reach.go).
//
// A probe is a TCP connection that is closed at once. The server's kernel answers it, so a busy
// server fails no probe. A server counts as unreached after three failed probes in a row, and until
// one succeeds.
//
// A Prober has no clock of its own: its owner calls Probe at each heartbeat of the leader. So a
// process that is suspended, or has no network at all, gathers no failures. Each call starts a
// limited number of probes, however many servers there are. In a large cluster a process takes
// hours to try all servers (RoundFor), but some process tries each server every few seconds.
//
// Each probe has a goroutine, which ends with Close at the latest. Prober.mu is never held over
// I/O.
package reach
