// Command outage measures how long programs wait when a server dies, and how long the cluster takes
// to repair itself. One program writes a file and another program reads an uncached file. Meanwhile
// outage kills the server, and then polls the commands -dead and -whole until they succeed.
//
//	outage -kill COMMAND -dead COMMAND -whole COMMAND [-size MiB] [-pause DURATION] DIR
//
// With several mounts of one filesystem, outage measures the longest wait of programs that change
// names in the same directory:
//
//	outage -kill COMMAND DIR DIR…
//
// With -join instead of -kill, outage measures the longest fsync of one program and the read rate
// of another program. It measures before new servers join, and from then until -whole succeeds:
//
//	outage -join COMMAND -whole COMMAND [-size MiB] DIR
//
// Each COMMAND is a shell command, and DIR is a directory in the filesystem. scripts/bench-heal
// runs outage for lcfs and for MooseFS.
package main
