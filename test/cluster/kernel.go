package cluster

import (
	"fmt"
	"slices"

	"golang.org/x/sys/unix"
)

// LinuxBefore reports whether this machine's kernel is older than a version.
func LinuxBefore(major, minor int) bool {
	var name unix.Utsname
	var version [2]int
	_ = unix.Uname(&name) // cannot fail
	_, _ = fmt.Sscanf(unix.ByteSliceToString(name.Release[:]), "%d.%d", &version[0], &version[1])
	return slices.Compare(version[:], []int{major, minor}) < 0
}
