package daemon

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Copy is a copy of a mount that keeps the filesystem alive after an unmount.
type Copy struct {
	Point string `json:"point"` // as the process sees it
	// PID is the lowest process id in the mount namespace that has the copy, and Program is its
	// name. PID is 0 for a bind mount in this namespace.
	PID     int    `json:"pid,omitempty"`
	Program string `json:"program,omitempty"`
}

// findCopies lists the mounts of a device in all mount namespaces with a visible process.
func findCopies(device string) (copies []Copy) {
	entries, _ := os.ReadDir("/proc")
	pids := []int{0}
	for _, entry := range entries {
		if pid, err := strconv.Atoi(entry.Name()); err == nil {
			pids = append(pids, pid)
		}
	}
	slices.Sort(pids)
	namespaces, mounts := map[string]bool{}, map[string]bool{}
	for _, pid := range pids {
		dir, program := "/proc/self", []byte{}
		if pid != 0 {
			dir = filepath.Join("/proc", strconv.Itoa(pid))
		}
		// only root can read every process's link; the ids of the mounts tell the rest apart
		if namespace, err := os.Readlink(dir + "/ns/mnt"); err == nil {
			if namespaces[namespace] {
				continue
			}
			namespaces[namespace] = true
		}
		for _, m := range listPlacesOf(dir, "fuse.lcfs") {
			if m.device != device || mounts[m.id] {
				continue
			}
			if mounts[m.id] = true; pid != 0 {
				program, _ = os.ReadFile(dir + "/comm")
			}
			copies = append(copies, Copy{m.point, pid, strings.TrimSpace(string(program))})
		}
	}
	return copies
}
