// Package topcmd has 'lcfs top'. The mount takes the samples (fs/internal/activity). This package
// chooses the remedy, and draws the tables.
//
// The command looks up no name inside a mount, because that could recall a lease. One goroutine
// waits for the mount, so that a mount which hangs blocks neither the screen nor Ctrl-C. Another
// one reads the keys of a terminal.
package topcmd
