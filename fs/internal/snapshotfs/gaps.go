package snapshotfs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"lcfs/fs/internal/ops"
	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
)

const (
	// A snapshot may lack changes from this long before it was taken: mounts keep bytes for 5 s,
	// and a manual snapshot waits up to 8 s for the slowest mount.
	unsentFor = int64(15 * time.Second)
	maxGaps   = 10_000
	gapName   = "%d-%d-%d"
)

// A gap is the time between a snapshot and the start of a tar that has read it in Backup.
//
// An incremental tar stores the files whose mtime or ctime lies after the start of the previous
// tar. A change within a gap is too late for one tar, and looks too old to the next, so no archive
// would ever get it. Later snapshots in Backup therefore move such a ctime to the end of the gap.
type gap struct {
	number     uint64 // of the snapshot
	taken, end int64
}

// gaps remembers the gaps of this machine, one for each snapshot. Each is an empty file whose name
// has the three numbers, so a crash leaves no partial record.
type gaps struct {
	dir  string // "": the gaps are only in memory
	log  *slog.Logger
	load sync.Once

	mu   sync.Mutex
	list []gap // oldest first; a change replaces the slice
}

// all returns the gaps. The caller must not change them.
func (g *gaps) all() []gap {
	g.load.Do(g.readDir)
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.list
}

func (g *gaps) readDir() {
	files, err := os.ReadDir(g.dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		g.warn(err)
	}
	for _, f := range files {
		var p gap
		if _, err := fmt.Sscanf(f.Name(), gapName, &p.number, &p.taken, &p.end); err == nil {
			g.list = append(g.list, p)
		}
	}
	slices.SortFunc(g.list, func(a, b gap) int { return cmp.Compare(a.end, b.end) })
}

// add records a gap from a snapshot until now. The gap replaces shorter gaps of that snapshot.
func (g *gaps) add(i *Info) {
	g.load.Do(g.readDir)
	g.mu.Lock()
	added := gap{number: i.Number, taken: i.Taken.UnixNano(), end: time.Now().UnixNano()}
	var kept, dropped []gap
	for at, p := range g.list {
		if p.number == added.number && p.taken == added.taken && p.end <= added.end || len(g.list)-at >= maxGaps {
			dropped = append(dropped, p)
		} else {
			kept = append(kept, p)
		}
	}
	g.list = append(kept, added)
	g.mu.Unlock()
	if err := g.save(added, dropped); err != nil {
		g.warn(err)
	}
}

func (g *gaps) save(added gap, dropped []gap) error {
	if g.dir == "" {
		return nil
	}
	if err := disk.MkdirAll(g.dir); err != nil {
		return err
	}
	if err := errors.Join(os.WriteFile(g.markerFileOf(added), nil, 0o600), disk.SyncDir(g.dir)); err != nil {
		return err
	}
	for _, p := range dropped {
		if p != added {
			_ = os.Remove(g.markerFileOf(p)) // a leftover does no harm
		}
	}
	return nil
}

func (g *gaps) markerFileOf(p gap) string {
	return filepath.Join(g.dir, fmt.Sprintf(gapName, p.number, p.taken, p.end))
}

func (g *gaps) warn(err error) {
	g.log.Warn("cannot keep the times at which tar has read snapshots: after a restart of the mount, "+
		"an incremental tar may miss changes; make a full backup then", "err", err)
}

// backupCtime returns the ctime that a file of the snapshot with this number shows in Backup.
func (s *Snapshots) backupCtime(ctx context.Context, number uint64, a *ops.Attr) (int64, error) {
	ctime := a.Ctime
	for _, p := range s.gaps.all() {
		if p.number >= number || a.Ctime < p.taken-unsentFor || a.Ctime > p.end {
			continue
		}
		if a.Ctime <= p.taken {
			if had, err := s.hasVersion(ctx, p.number, a); err != nil {
				return 0, err
			} else if had {
				continue
			}
		}
		// the remainder keeps two versions apart, for programs that compare ctimes
		ctime = max(ctime, p.end+a.Ctime%int64(time.Millisecond))
	}
	return ctime, nil
}

// hasVersion reports whether a snapshot still exists, and has a file as it is in a.
func (s *Snapshots) hasVersion(ctx context.Context, number uint64, a *ops.Attr) (bool, error) {
	var old ops.Attr
	at, err := s.FindByNumber(ctx, number)
	if err == nil {
		old, err = at.GetAttr(ctx, a.Ino)
	}
	if kind := lcfs.KindOf(err); kind == lcfs.Stale || kind == lcfs.AccessDenied {
		return false, nil
	}
	return old.Ctime == a.Ctime, err
}
