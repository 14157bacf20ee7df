package process

import (
	"math"
	"os"
	"path/filepath"
	"testing"
)

// TestGroupLimit has both versions of control groups, limits above and below one another, and none.
func TestGroupLimit(t *testing.T) {
	root := t.TempDir()
	for path, limit := range map[string]string{
		"memory/a/memory.limit_in_bytes":   "536870912\n",
		"memory/a/b/memory.limit_in_bytes": "9223372036854771712\n",
		"memory/a/memory.stat":             "rss 1\ntotal_cache 9000\ntotal_rss 300\ntotal_shmem 20\n",
		"c/d/memory.stat":                  "anon 300\nfile 9000\nshmem 20\n",
		"c/memory.max":                     "max\n",
		"c/d/memory.max":                   "1000000\n",
	} {
		path = filepath.Join(root, path)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(limit), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for groups, want := range map[string]int64{
		"9:name=systemd:/x\n4:memory:/a/b\n0::/\n": 512 << 20,
		"4:memory:/\n":    math.MaxInt64,
		"0::/c/d\n":       1_000_000,
		"0::/c\n":         math.MaxInt64,
		"0::/gone/away\n": math.MaxInt64,
		"":                math.MaxInt64,
		"nonsense":        math.MaxInt64,
	} {
		if got := lowestCgroupLimit(root, groups); got != want {
			t.Errorf("%q: %d, want %d", groups, got, want)
		}
		if want < math.MaxInt64 {
			want -= 320
		}
		if got := leastCgroupRoom(root, groups); got != want {
			t.Errorf("%q: room for %d, want %d", groups, got, want)
		}
	}
}

func TestSmallLimit(t *testing.T) {
	for group, want := range map[int64]int64{32 << 20: 64 << 20, 256 << 20: 192 << 20, 683 << 20: 0, math.MaxInt64: 0} {
		if got := LimitForSmallCgroup(group); got != want {
			t.Errorf("a group of %d bytes: %d, want %d", group, got, want)
		}
	}
}
