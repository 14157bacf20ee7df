package snapshotfs

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/fs/internal/ops"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

// TestGapsAreKept has tar read one snapshot twice, and another once.
func TestGapsAreKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "gaps")
		g := &gaps{dir: dir, log: slog.Default()}
		for _, number := range []uint64{1, 2, 1} {
			time.Sleep(time.Hour)
			g.add(&Info{Number: number, Taken: time.Unix(0, 7)})
		}
		if err := os.WriteFile(filepath.Join(dir, "other"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		now := time.Now().UnixNano()
		want := []gap{{2, 7, now - int64(time.Hour)}, {1, 7, now}}
		for _, g := range []*gaps{g, {dir: dir, log: slog.Default()}} {
			if got := g.all(); !slices.Equal(got, want) {
				t.Errorf("the gaps are %v, want %v", got, want)
			}
		}
	})
}

// TestBackupCtime has files change around the gap of a snapshot that was deleted since.
func TestBackupCtime(t *testing.T) {
	const taken, end = int64(time.Hour), int64(2 * time.Hour)
	all := newTree(t, &masters{list: []*wire.Snapshot{{Number: 2, Name: "b"}}}).all
	all.gaps.list = []gap{{1, taken, end}, {2, 2 * end, 3 * end}}
	for name, c := range map[string]struct{ ctime, want int64 }{
		"long before":               {taken - unsentFor - 1, taken - unsentFor - 1},
		"perhaps not sent":          {taken - int64(5*time.Second), end},
		"in the gap":                {taken + 1, end + 1},
		"another version":           {taken + 2, end + 2},
		"after the gap":             {end + 5, end + 5},
		"in its own snapshot's gap": {2*end - 1, 2*end - 1},
	} {
		got, err := all.backupCtime(t.Context(), 2, &ops.Attr{Inode: meta.Inode{Ino: 9, Ctime: c.ctime}})
		if err != nil || got != c.want {
			t.Errorf("%s: the ctime is %d, %v; want %d", name, got, err, c.want)
		}
	}
}
