package main

import (
	"math"
	"os"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"strings"
)

// limitMemory sets Go's memory limit if a control group limits the process, so that garbage is
// collected in time. A quarter is left for the page cache and the kernel's own memory. GOMEMLIMIT
// and --memory-limit take precedence.
func limitMemory() {
	if limit := processLimit(); limit < math.MaxInt64 {
		debug.SetMemoryLimit(limit / 4 * 3)
	}
}

// processLimit returns the memory limit of this process's control groups. It returns math.MaxInt64
// if there is none, or if GOMEMLIMIT takes precedence.
func processLimit() int64 {
	groups, err := os.ReadFile("/proc/self/cgroup")
	if err != nil || os.Getenv("GOMEMLIMIT") != "" {
		return math.MaxInt64
	}
	return groupLimit("/sys/fs/cgroup", string(groups))
}

const (
	leastMemory   = 64 << 20  // for --memory-limit
	defaultMemory = 512 << 20 // the --memory-limit that gives fs.Config.MemoryLimit its default
)

// smallLimit returns the --memory-limit for a mount whose control group is too small for the
// default caches, and otherwise 0.
func smallLimit(group int64) int64 {
	if limit := group / 4 * 3; limit < defaultMemory {
		return max(limit, leastMemory)
	}
	return 0
}

// limitHeap sets Go's memory limit for the worker of a mount. limit is --memory-limit, or 0. Go
// does not count the shared memory, where dirty data takes up to a quarter of the limit, and waiting
// requests an eighth.
func limitHeap(limit int64) {
	const defaultShared = defaultMemory / 8 * 3
	if limit > 0 {
		debug.SetMemoryLimit(limit / 8 * 5)
	} else if group := debug.SetMemoryLimit(-1); group < math.MaxInt64 && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(max(group-defaultShared, group/2))
	}
}

// groupLimit returns the lowest memory limit, in bytes, of the control groups in /proc/PID/cgroup
// and their ancestors. It returns math.MaxInt64 if there is no limit.
func groupLimit(root, groups string) int64 {
	least := int64(math.MaxInt64)
	for line := range strings.Lines(groups) {
		part := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(part) < 3 {
			continue
		}
		top, file := root, "memory.max"
		if part[1] == "memory" { // version 1
			top, file = filepath.Join(root, "memory"), "memory.limit_in_bytes"
		} else if part[1] != "" {
			continue
		}
		for at := filepath.Join("/", part[2]); ; at = filepath.Dir(at) {
			b, err := os.ReadFile(filepath.Join(top, at, file))
			if n, bad := strconv.ParseInt(strings.TrimSpace(string(b)), 10, 64); err == nil && bad == nil {
				least = min(least, n)
			}
			if at == "/" {
				break
			}
		}
	}
	if least >= 1<<60 { // version 1 reports "no limit" as a huge number
		return math.MaxInt64
	}
	return least
}
