//go:build linux

package fs

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"lcfs/fs/internal/fusefs"
	"lcfs/internal/status"
	"lcfs/internal/top"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/pkg/wire"
)

const (
	// A report must come also while the masters are away. Its two steps each get this time.
	reportPatience = 1500 * time.Millisecond
	locksPatience  = 5 * time.Second
	// A longer round trip is measured again, because a busy processor may have caused it.
	suspectTrip = 2 * time.Millisecond
)

// SampleMount watches the mount at point for about two seconds. It serves 'lcfs top'. The error is
// EACCES in a container, and ENODATA or ENOTSUP if the mount runs a release without this request.
func SampleMount(ctx context.Context, point string) (*top.Report, error) {
	return fusefs.ReadReport(ctx, point)
}

// ListLocks returns the locks on a file in all mounts. The errors are those of SampleMount.
func ListLocks(path string) (*top.FileLocks, error) { return fusefs.ReadLocks(path) }

// reporter implements fusefs.Reporter.
type reporter struct{ v *Volume }

func (p reporter) DirOf(ino lcfs.Ino) lcfs.Ino { return p.v.db.CachedHome(ino) }

func (p reporter) CompleteReport(ctx context.Context, r *top.Report, viewer fusefs.Viewer) {
	recalls := p.askLeader(ctx, &r.Leader)
	r.IsLocal = p.v.cfg.SyncLog != nil
	r.Rivals = describeRivals(recalls.GetRivals())
	const mostDirs = 4 * top.MaxDirs // the viewer may not see all of them
	for _, d := range recalls.GetDirs()[:min(len(recalls.GetDirs()), mostDirs)] {
		r.Contested = append(r.Contested, top.ContestedDir{Location: top.Location{Ino: d.Ino}, Recalls: d.PerSecond,
			ThisMount: d.Own, Others: describeRivals(d.Mounts), Mounts: int(d.Count)})
	}
	if r.Leader.Answers {
		p.addPaths(ctx, r, viewer)
	}
	r.Contested = r.Contested[:min(len(r.Contested), top.MaxDirs)]
	slices.SortStableFunc(r.Contested, func(a, b top.ContestedDir) int { return cmp.Compare(b.Recalls, a.Recalls) })
}

// askLeader returns the recent recalls, or nil, and describes the leader's answer.
func (p reporter) askLeader(ctx context.Context, leader *top.Leader) *wire.Recalls {
	ctx, cancel := context.WithTimeout(ctx, reportPatience)
	defer cancel()
	began := time.Now()
	recalls, err := p.v.session.ListRecalls(ctx)
	leader.IsOld = lcfs.KindOf(err) == lcfs.Unsupported
	if leader.Answers = err == nil || leader.IsOld; !leader.Answers {
		return nil
	}
	trip := time.Since(began)
	for tries := 0; tries < 2 && trip > suspectTrip; tries++ {
		began = time.Now()
		if _, err := p.v.session.StatFS(ctx); err == nil {
			trip = min(trip, time.Since(began))
		}
	}
	leader.RoundTrip = trip.Seconds()
	return recalls
}

func describeRivals(rivals []*wire.Rival) (all []status.Rival) {
	for _, r := range rivals[:min(len(rivals), top.MaxRivals)] {
		all = append(all, status.Rival{Place: top.Shorten(r.Place, top.MaxPlace), Recalls: r.PerSecond,
			IsLate: r.Late})
	}
	return all
}

// addPaths finds the paths of a report's directories, and drops those that the viewer may not see.
func (p reporter) addPaths(ctx context.Context, r *top.Report, viewer fusefs.Viewer) {
	ctx, cancel := context.WithTimeout(ctx, reportPatience)
	defer cancel()
	isUsed := map[uint64]bool{} // has all directories; true if the viewer's programs use it
	for _, d := range r.Contested {
		isUsed[d.Ino] = false
	}
	for _, d := range r.Dirs {
		isUsed[d.Ino] = true
	}
	finder := p.v.snapshots.NewPathFinder(p.v.top, viewer.User, viewer.GuessName)
	var mu sync.Mutex
	var searches sync.WaitGroup
	visible := map[uint64]string{}
	for ino, used := range isUsed {
		searches.Go(func() {
			path, err := finder.Find(ctx, lcfs.Ino(ino), used)
			needsNoPath := (used || r.AllUsers) && lcfs.KindOf(err) != lcfs.AccessDenied
			if err == nil || needsNoPath {
				mu.Lock()
				defer mu.Unlock()
				visible[ino] = top.Shorten(path, top.MaxPath)
			}
		})
	}
	searches.Wait()
	isHidden := func(l top.Location) bool {
		_, ok := visible[l.Ino]
		return !ok
	}
	r.Dirs = slices.DeleteFunc(r.Dirs, func(d top.Dir) bool { return isHidden(d.Location) })
	r.Contested = slices.DeleteFunc(r.Contested, func(d top.ContestedDir) bool { return isHidden(d.Location) })
	for i := range r.Dirs {
		r.Dirs[i].Path = visible[r.Dirs[i].Ino]
	}
	for i := range r.Contested {
		r.Contested[i].Path = visible[r.Contested[i].Ino]
	}
}

func (p reporter) ListLocks(ctx context.Context, ino lcfs.Ino) *top.FileLocks {
	ctx, cancel := context.WithTimeout(ctx, locksPatience)
	defer cancel()
	found, err := p.v.session.ListLocks(ctx, ino)
	switch {
	case lcfs.KindOf(err) == lcfs.Unsupported:
		return &top.FileLocks{Problem: "the leader runs a release that does not list locks"}
	case err != nil:
		return &top.FileLocks{Problem: "the leader does not answer"}
	}
	all := &top.FileLocks{More: found.GetMore() || len(found.GetLocks()) > top.MaxLocks}
	if found.GetUnsettled() {
		all.Problem = "some mounts have not reported their locks to the new leader yet"
	}
	for _, l := range found.GetLocks()[:min(len(found.GetLocks()), top.MaxLocks)] {
		all.Locks = append(all.Locks, describeLock(l))
	}
	return all
}

func describeLock(listed *wire.ListedLock) top.FileLock {
	l := listed.GetLock()
	out := top.FileLock{State: top.Held, Kind: "fcntl", Place: top.Shorten(listed.Place, top.MaxPlace),
		ThisMount: listed.Own, Silent: listed.Silent}
	if l.GetFlock() {
		out.Kind = "flock"
	}
	if listed.Lease {
		out.State = top.Leased
		return out
	}
	if listed.Waits {
		out.State = top.Waiting
	}
	out.PID, out.Exclusive, out.Offset = l.GetPid(), l.GetWrite(), l.GetOffset()
	if l.GetOffset()+l.GetLength() != locks.End {
		out.Length = l.GetLength()
	}
	return out
}
