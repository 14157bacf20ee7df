// Package line joins network namespaces by lines with a delay, a rate and a queue, and counts the
// round trips and bytes that cross them. It needs root, /dev/net/tun, ip and nsenter, but no netem.
//
// A line is a TUN device in each namespace, and a relay between the two (relay.go). The devices
// have an MTU of 1,500 and the routes use CUBIC, so TCP starts and backs off as on a real line. The
// line loses a packet only if its queue is full, or if a test asks for that. It carries only IPv4.
//
// The count of round trips does not use the clock. It is the length of the longest chain of
// requests and answers in which each left after the one before had arrived. Requests that travel
// together count once, and acknowledgements without data do not count. The line cannot see whether
// a request needed the answer before it. So a keep-alive counts, too, and a steady exchange counts
// up to once for each round trip time.
//
// The relay is a process: a new instance of the calling program, which this package's init takes
// over. A goroutine would stop for the caller's garbage collector, which may wait for a fork, which
// may wait for a mount behind the line.
//
// A namespace has no name and no mount, and shares the caller's mounts. The relay and the keeper of
// a namespace wait for the end of a pipe. So all lines and namespaces, with their processes, end
// with the caller, also if it is killed.
package line
