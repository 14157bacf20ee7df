package daemon

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/holder"
)

// freeKilledHolders aborts the connections of the mounts whose processes are killed, but cannot
// end. Such a holder waits in the kernel for a page, which stays locked while the connection lasts.
func freeKilledHolders() {
	for _, process := range listProcFiles("/proc/[0-9]*") {
		if readProcFile(process+"/comm") != holder.Name+"\n" || !isKilled(process) || hasLivingChild(process) {
			continue
		}
		for _, file := range listProcFiles(process + "/task/*/fdinfo/*") {
			if _, rest, ok := strings.Cut(readProcFile(file), "\nfuse_connection:\t"); ok {
				connection, _, _ := strings.Cut(rest, "\n")
				abortConnection(connection)
			}
		}
	}
}

// abortConnection does nothing if this user may not.
func abortConnection(number string) {
	write := func(dir string) error { return os.WriteFile(filepath.Join(dir, number, "abort"), []byte("1"), 0) }
	if write("/sys/fs/fuse/connections") == nil {
		return
	}
	control, err := unix.Fsopen("fusectl", unix.FSOPEN_CLOEXEC) // as in a container, which lacks that mount
	if err != nil {
		return
	}
	defer unix.Close(control)
	_ = unix.FsconfigCreate(control) // Fsmount fails then
	if dir, err := unix.Fsmount(control, unix.FSMOUNT_CLOEXEC, 0); err == nil {
		_ = write(fmt.Sprint("/proc/self/fd/", dir))
		unix.Close(dir)
	}
}

// isKilled reports whether a process has begun to end. Its state is that of its first thread. If
// that thread is the one that waits in the kernel, only its pending SIGKILL tells.
func isKilled(process string) bool {
	for line := range strings.Lines(readProcFile(process + "/status")) {
		if name, value, _ := strings.Cut(line, ":"); name == "SigPnd" || name == "ShdPnd" {
			if mask, _ := strconv.ParseUint(strings.TrimSpace(value), 16, 64); mask&(1<<(unix.SIGKILL-1)) != 0 {
				return true
			}
		}
	}
	return isZombie(process)
}

func isZombie(process string) bool {
	return strings.Contains(readProcFile(process+"/status"), "\nState:\tZ")
}

func hasLivingChild(process string) bool {
	for _, list := range listProcFiles(process + "/task/*/children") {
		for pid := range strings.FieldsSeq(readProcFile(list)) {
			if !isZombie("/proc/" + pid) {
				return true
			}
		}
	}
	return false
}

// listProcFiles and readProcFile find nothing of a process that has ended.
func listProcFiles(pattern string) []string {
	paths, _ := filepath.Glob(pattern)
	return paths
}

func readProcFile(path string) string {
	b, _ := os.ReadFile(path)
	return string(b)
}
