// Command scale measures how a large cluster recovers from the loss of its leader.
//
//	scale [-chunkservers N] [-mounts N] [-chunks N] [-kills N] [-dir DIR]
//
// The masters are three real processes on loopback. scale simulates all mounts and chunkservers,
// each with its own connection and certificate. The mounts run the real code without a kernel
// (mounts.go). The chunkservers speak the control stream, have no disks, and report the replicas
// that the masters expect (servers.go).
//
// Once all of them work, scale kills the leader. Each mount then creates a file and syncs it, which
// shows that the mount's session, its leases and the log work again. The killed master restarts
// before the next kill.
//
// The simulated mounts and chunkservers share the processors with the masters, and so affect the
// measurement. Each line of output therefore gives their processor time, and the processor time of
// the whole machine.
//
// DIR gets the masters' directories and logs. scripts/bench-leader runs this command.
package main
