// Package process prepares a process that runs for long, which is a server or the holder or worker
// of a mount. It lifts the limits that suit only a shell, reads the memory limit of the control
// group, makes the log, serves profiles, and reports to the service manager.
package process
