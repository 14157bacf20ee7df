// Package projectcmd has the commands project and csi, which both give directories a quota and
// rules through the process behind a mount.
package projectcmd
