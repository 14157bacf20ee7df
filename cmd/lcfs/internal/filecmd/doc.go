// Package filecmd has the commands for files in a mount: clone, restore-files, log, info, verify
// and sync.
package filecmd
