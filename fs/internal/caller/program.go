package caller

import (
	"encoding/binary"
	"fmt"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"lcfs/pkg/lcfs"
)

// Program identifies a process. The pid alone does not, as pids are reused.
type Program struct {
	PID   int
	Start string // in clock ticks since the machine started
}

// ProgramOf returns the program that a thread belongs to, or zero if /proc does not show it.
func ProgramOf(thread uint32) (p Program) {
	p.PID, _ = strconv.Atoi(readStatus(strconv.Itoa(int(thread)))["Tgid"])
	p.Start = startOf(p.PID)
	if p.Start == "" {
		return Program{}
	}
	return p
}

// HasExited reports whether the process has gone, even if another has its pid now.
func (p Program) HasExited() bool { return startOf(p.PID) != p.Start }

// startOf returns a process's start time.
func startOf(pid int) string { return statField(pid, 22) }

// Command is the name under which a program was started, without the directory.
type Command string

// CommandOf returns the command of a thread, or "" if /proc does not show it. The name comes from
// the first argument: comm has the name of a script, and exe is the same for all of busybox.
func CommandOf(thread uint32) Command {
	f, err := os.Open(fmt.Sprintf("/proc/%d/cmdline", thread))
	if err != nil {
		return ""
	}
	defer f.Close()
	var line [512]byte
	n, _ := f.Read(line[:])
	first, _, _ := strings.Cut(string(line[:n]), "\x00")
	_, name := path.Split(strings.TrimPrefix(first, "-")) // a login shell has the "-"
	return Command(name)
}

var shells = []Command{"sh", "ash", "bash", "csh", "dash", "fish", "ksh", "ksh93", "mksh", "rbash", "tcsh", "yash",
	"zsh"}

// IsShell reports whether the command is one of the usual shells.
func (c Command) IsShell() bool { return slices.Contains(shells, c) }

// IsTar reports whether the command may be GNU tar.
func (c Command) IsTar() bool { return c == "tar" || c == "gtar" || c == "gnutar" }

// WorkingNode returns the node of a thread's working directory. It returns 0 if the directory is
// not on the device dev, or if /proc does not show it. It sends no request to the filesystem, which
// would be this process.
func WorkingNode(thread uint32, dev string) lcfs.Ino {
	fd, err := unix.Open(fmt.Sprintf("/proc/%d/cwd", thread), unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0
	}
	defer unix.Close(fd)
	var st unix.Statx_t
	if unix.Statx(fd, "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, 0, &st) != nil || DeviceOf(&st) != dev {
		return 0
	}
	// a file handle of FUSE begins with the node's upper and lower half: see fuse_encode_fh
	handle, _, err := unix.NameToHandleAt(fd, "", unix.AT_EMPTY_PATH)
	if err != nil || handle.Size() < 8 {
		return 0
	}
	b := handle.Bytes()
	return lcfs.Ino(binary.NativeEndian.Uint32(b))<<32 | lcfs.Ino(binary.NativeEndian.Uint32(b[4:]))
}

// Process describes a process for people.
type Process struct {
	PID  uint32
	UID  uint32 // with which the thread uses files
	Name string // as ps shows it
}

// ProcessOf returns the process of a thread. ok is false if /proc does not show it. Unlike
// ProgramOf and CommandOf, it is safe during every request: it needs no lock that a program holds
// in execve(2) or in a page fault.
func ProcessOf(thread uint32) (p Process, ok bool) {
	status := readStatus(strconv.Itoa(int(thread)))
	pids, uids := status.ids("Tgid"), status.ids("Uid")
	if len(pids) == 0 || len(uids) <= forFiles {
		return p, false
	}
	if pids[0] != thread { // a thread may have a name of its own
		status = readStatus(status["Tgid"])
	}
	return Process{PID: pids[0], UID: uids[forFiles], Name: unescapeName.Replace(status["Name"])}, true
}

var unescapeName = strings.NewReplacer(`\\`, `\`, `\n`, "\n")

// IsInContainer reports whether a thread runs in a pid namespace below that of this process.
func IsInContainer(thread uint32) bool {
	return len(readStatus(strconv.Itoa(int(thread))).ids("NSpid")) > len(readStatus("self").ids("NSpid"))
}
