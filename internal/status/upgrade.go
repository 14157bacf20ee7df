package status

import "lcfs/internal/version"

// Build says which lcfs a server or mount runs. The process reports its version itself, and the
// masters cannot check it.
type Build struct {
	// Version is "" if unknown, and version.Unreported for a process that reports none. A process
	// that is gone keeps its last version until another master leads.
	Version string `json:"version"`
	// NeedsRestart marks a running process that is older than Upgrade.Version.
	NeedsRestart bool `json:"needs_restart"`
}

// ShortVersion returns the version for a table.
func (b Build) ShortVersion() string { return version.Shorten(b.Version) }

// Upgrade lists the restarts that remain of an upgrade. It has no effect on the health.
type Upgrade struct {
	Version  string    `json:"version"` // the newest
	Source   string    `json:"source"`  // has that version: "master-2 on b", or "this command"
	Restarts []Restart `json:"restarts"`
}

// Restart is one command on one machine. The new version has to be installed there first.
type Restart struct {
	Host    string   `json:"host"`  // "": unknown
	Names   []string `json:"names"` // of servers, or mount points
	Command string   `json:"command"`
}
