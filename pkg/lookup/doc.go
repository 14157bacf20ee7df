// Package lookup finds the IP addresses of servers' names, and connects to them.
//
// Go's resolver remembers nothing, and waits 5 s for each name server that is dead. Most attempts
// to connect give up sooner. So a lookup runs in the background until it ends, whoever waits for
// it. While it is slow or fails, callers get the name's last addresses. That is safe, because
// certificates and tickets decide who has answered.
//
// Each use of a name starts a lookup, unless one is under way. One goroutine runs for each lookup,
// for a minute at most. The package's lock is held for map operations only.
package lookup
