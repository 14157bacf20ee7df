package placement

import "slices"

// Room returns how many bytes fit on servers with this free space, if each byte needs a replica on
// so many different servers. That is less than the sum divided by replicas if the servers are
// unequal: a server stores a byte only once, however large it is. replicas is 1 to len(free).
func Room(free []uint64, replicas int) uint64 {
	// The k largest servers take at most k replicas of a byte; the others must take the rest.
	free = slices.Sorted(slices.Values(free))
	var sum uint64
	for _, n := range free[:len(free)-replicas] {
		sum += n
	}
	room := ^uint64(0)
	for i, n := range free[len(free)-replicas:] {
		sum += n
		room = min(room, sum/uint64(i+1))
	}
	return room
}
