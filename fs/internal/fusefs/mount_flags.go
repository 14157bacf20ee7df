package fusefs

import (
	"strings"

	"golang.org/x/sys/unix"
)

// mountFlag is an option of mount(8) that the kernel implements for every filesystem. It holds the
// bits of mount(2) that the option sets and clears.
type mountFlag struct{ set, clear uintptr }

const atimes = unix.MS_NOATIME | unix.MS_RELATIME | unix.MS_STRICTATIME

var flags = map[string]mountFlag{
	"ro": {set: unix.MS_RDONLY}, "rw": {clear: unix.MS_RDONLY},
	"nosuid": {set: unix.MS_NOSUID}, "suid": {clear: unix.MS_NOSUID},
	"nodev": {set: unix.MS_NODEV}, "dev": {clear: unix.MS_NODEV},
	"noexec": {set: unix.MS_NOEXEC}, "exec": {clear: unix.MS_NOEXEC},
	"noatime": {unix.MS_NOATIME, atimes}, "atime": {clear: unix.MS_NOATIME},
	"nodiratime": {set: unix.MS_NODIRATIME}, "diratime": {clear: unix.MS_NODIRATIME},
	"relatime": {unix.MS_RELATIME, atimes}, "norelatime": {clear: unix.MS_RELATIME},
	"strictatime": {unix.MS_STRICTATIME, atimes}, "nostrictatime": {clear: unix.MS_STRICTATIME},
	"lazytime": {set: unix.MS_LAZYTIME}, "nolazytime": {clear: unix.MS_LAZYTIME},
	"sync": {set: unix.MS_SYNCHRONOUS}, "async": {clear: unix.MS_SYNCHRONOUS},
	"dirsync":     {set: unix.MS_DIRSYNC},
	"nosymfollow": {set: unix.MS_NOSYMFOLLOW}, "symfollow": {clear: unix.MS_NOSYMFOLLOW},
}

// labels are options with a value that the kernel's security modules read.
var labels = []string{"context=", "fscontext=", "defcontext=", "rootcontext="}

// KernelOption reports whether the kernel itself implements an option of mount(8).
func KernelOption(option string) bool {
	_, ok := flags[option]
	return ok || isSELinuxLabel(option)
}

func isSELinuxLabel(option string) bool {
	for _, l := range labels {
		if strings.HasPrefix(option, l) {
			return true
		}
	}
	return false
}

// toMountArgs converts options to the arguments of mount(2). The defaults are nosuid and nodev.
func toMountArgs(options []string) (bits uintptr, data string) {
	bits = unix.MS_NOSUID | unix.MS_NODEV
	for _, o := range options {
		if isSELinuxLabel(o) {
			data += "," + o
		}
		f := flags[o]
		bits = bits&^f.clear | f.set
	}
	return bits, data
}

// Remount replaces the options of the mount at dir. The mount's process need not know them.
func Remount(dir string, options []string) error {
	bits, _ := toMountArgs(options)
	return unix.Mount("", dir, "", unix.MS_REMOUNT|bits, "")
}
