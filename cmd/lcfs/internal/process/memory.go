package process

import (
	"iter"
	"math"
	"os"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"strings"
)

const (
	LeastMemory   = 64 << 20  // the lowest --memory-limit
	defaultMemory = 512 << 20 // the --memory-limit that gives fs.Config.MemoryLimit its default
)

// LimitMemory sets Go's memory limit if a control group limits the process, so that garbage is
// collected in time. A quarter is left for the page cache and the kernel's own memory. GOMEMLIMIT
// and --memory-limit take precedence.
func LimitMemory() {
	if limit := CgroupLimit(); limit < math.MaxInt64 {
		debug.SetMemoryLimit(limit / 4 * 3)
	}
}

// CgroupLimit returns the memory limit of this process's control groups. It returns math.MaxInt64
// if there is none, or if GOMEMLIMIT takes precedence.
func CgroupLimit() int64 {
	groups, err := os.ReadFile("/proc/self/cgroup")
	if err != nil || os.Getenv("GOMEMLIMIT") != "" {
		return math.MaxInt64
	}
	return lowestCgroupLimit("/sys/fs/cgroup", string(groups))
}

// LimitForSmallCgroup returns the --memory-limit for a mount whose control group is too small for
// the default caches, and otherwise 0.
func LimitForSmallCgroup(group int64) int64 {
	if limit := group / 4 * 3; limit < defaultMemory {
		return max(limit, LeastMemory)
	}
	return 0
}

// LimitHeap sets Go's memory limit for the worker of a mount. limit is --memory-limit, or 0. Go
// does not count the shared memory, where dirty data takes up to a quarter of the limit, and
// waiting requests an eighth.
func LimitHeap(limit int64) {
	const defaultShared = defaultMemory / 8 * 3
	if limit > 0 {
		debug.SetMemoryLimit(limit / 8 * 5)
	} else if group := debug.SetMemoryLimit(-1); group < math.MaxInt64 && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(max(group-defaultShared, group/2))
	}
}

// CgroupRoom returns the bytes that this process's control groups have left.
func CgroupRoom() int64 {
	groups, _ := os.ReadFile("/proc/self/cgroup") // without the file there is no limit
	return leastCgroupRoom("/sys/fs/cgroup", string(groups))
}

// lowestCgroupLimit returns the lowest limit of limitedCgroups, or math.MaxInt64 if there is none.
func lowestCgroupLimit(root, groups string) int64 {
	least := int64(math.MaxInt64)
	for _, limit := range limitedCgroups(root, groups) {
		least = min(least, limit)
	}
	return least
}

// leastCgroupRoom is like lowestCgroupLimit, less the anonymous and shared memory of each group.
func leastCgroupRoom(root, groups string) int64 {
	least := int64(math.MaxInt64)
	for dir, room := range limitedCgroups(root, groups) {
		stat, _ := os.ReadFile(filepath.Join(dir, "memory.stat"))
		used := map[string]int64{}
		for line := range strings.Lines(string(stat)) {
			name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
			used[name], _ = strconv.ParseInt(value, 10, 64)
		}
		// version 2 has the first two names, and version 1 the others
		least = min(least, room-max(used["anon"]+used["shmem"], used["total_rss"]+used["total_shmem"]))
	}
	return least
}

// limitedCgroups yields the directory and the memory limit, in bytes, of those control groups in
// /proc/PID/cgroup and their ancestors that have a limit.
func limitedCgroups(root, groups string) iter.Seq2[string, int64] {
	const none = 1 << 60 // version 1 reports "no limit" as a huge number
	return func(yield func(string, int64) bool) {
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
				b, _ := os.ReadFile(filepath.Join(top, at, file))
				n, err := strconv.ParseInt(strings.TrimSpace(string(b)), 10, 64)
				if err == nil && n < none && !yield(filepath.Join(top, at), n) {
					return
				}
				if at == "/" {
					break
				}
			}
		}
	}
}
