package fusefs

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

// program identifies a process. The pid alone does not, as pids are reused.
type program struct {
	pid   int
	start string // in clock ticks since the machine started
}

// programOf returns the program that a thread belongs to, or zero if /proc does not show it.
func programOf(thread uint32) (p program) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", thread))
	for line := range strings.Lines(string(status)) {
		if pid, ok := strings.CutPrefix(line, "Tgid:"); ok {
			p.pid, _ = strconv.Atoi(strings.TrimSpace(pid))
			break
		}
	}
	p.start = startOf(p.pid)
	if p.start == "" {
		return program{}
	}
	return p
}

// startOf returns a process's start time.
func startOf(pid int) string { return statField(pid, 22) }

// readStat reads a thread's stat file. For /proc/ID/stat, the kernel would add up the times of all
// threads of the program, which may have thousands.
func readStat(thread int) ([]byte, error) {
	return os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/stat", thread, thread))
}

// statField returns a later field than the second of a thread's stat file, or ""; see proc(5).
// Field 2 is the name in parentheses, which may itself contain parentheses.
func statField(pid, number int) string {
	stat, _ := readStat(pid)
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	if len(fields) <= number-3 {
		return ""
	}
	return fields[number-3]
}

// command is the name under which a program was started, without the directory.
type command string

// commandOf returns the command of a thread, or "" if /proc does not show it. The name comes from
// the first argument: comm has the name of a script, and exe is the same for all of busybox.
func commandOf(thread uint32) command {
	f, err := os.Open(fmt.Sprintf("/proc/%d/cmdline", thread))
	if err != nil {
		return ""
	}
	defer f.Close()
	var line [512]byte
	n, _ := f.Read(line[:])
	first, _, _ := strings.Cut(string(line[:n]), "\x00")
	_, name := path.Split(strings.TrimPrefix(first, "-")) // a login shell has the "-"
	return command(name)
}

var shells = []command{"sh", "ash", "bash", "csh", "dash", "fish", "ksh", "ksh93", "mksh", "rbash", "tcsh", "yash",
	"zsh"}

func (c command) isShell() bool { return slices.Contains(shells, c) }

func (c command) isTar() bool { return c == "tar" || c == "gtar" || c == "gnutar" }

// workingNode returns the node of a thread's working directory. It returns 0 if the directory is
// not on the device dev, or if /proc does not show it. It sends no request to the filesystem, which
// would be this process.
func workingNode(thread uint32, dev string) lcfs.Ino {
	fd, err := unix.Open(fmt.Sprintf("/proc/%d/cwd", thread), unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0
	}
	defer unix.Close(fd)
	var st unix.Statx_t
	if unix.Statx(fd, "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, 0, &st) != nil || number(&st) != dev {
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
