// Package rundir finds the directory in which a user's processes of lcfs keep their sockets and the
// files of their sessions.
package rundir
