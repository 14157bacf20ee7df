// Package complete lets the shell complete the names that only lcfs knows: servers, machines, keys,
// snapshots, settings and mount points.
//
// A completion changes nothing, prints no error, and ends within two seconds. Its lookup runs in a
// goroutine, which ends with the process if a mount or a master does not answer.
package complete
