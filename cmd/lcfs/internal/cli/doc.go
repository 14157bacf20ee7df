// Package cli has what all commands share at the terminal: errors with their remedies and exit
// statuses, checks of arguments, prompts, the progress line, and the escaping of text that other
// users or processes chose.
//
// A command returns Fail(what, err, remedy) or UsageError, and main prints it with Report as one
// line, `lcfs: WHAT: WHY; REMEDY`. The innermost Failure wins, because it is nearest to the fault.
package cli
