// Package filecmd has the commands for files in a mount: clone, restore-files, info, verify and
// sync.
package filecmd
