// Package undoplan holds the plan of 'lcfs undo'. The mount's process makes the plan
// (fs/internal/undo), and sends it as JSON. The command shows its items, and carries out its steps
// with system calls (treecopy.Undoer). The verdicts of 'lcfs clean-up' (fs/internal/aside) take the
// same way.
package undoplan
