package ops

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

// nearFull is the free space, in bytes, below which close commits a file's data before it returns.
// The program that wrote the data then gets the error if the disks are full. nearFull is more than
// a mount can accept between two checks.
const nearFull = 1 << 30

// idleCheck is how often an idle mount asks for the free space. Other programs can fill the disks,
// and the next close must know of that.
const idleCheck = 5 * time.Second

// freeSpace tracks whether the cluster is nearly full. It polls the masters each second while
// programs write or the cluster is nearly full, and otherwise once in idleCheck.
type freeSpace struct {
	master     Master
	written    atomic.Bool // since the last check
	checked    time.Time   // only updateNearlyFull uses it
	nearlyFull atomic.Bool
	last       atomic.Pointer[wire.StatFSReply] // nil: the masters have not answered yet
	lastOf     sync.Map                         // the same for projects, by lcfs.ProjectID
}

// updateNearlyFull is called every second, and at the end of a rest.
func (s *freeSpace) updateNearlyFull(ctx context.Context) {
	if wait.LoopsOf(ctx).IsResting() {
		return
	}
	isIdle := !s.written.Swap(false) && !s.nearlyFull.Load()
	if isIdle && time.Since(s.checked) < idleCheck {
		return
	}
	s.checked = time.Now()
	room, err := s.askMasters(ctx)
	if err != nil {
		return
	}
	if hasServers := room.Capacity > 0; hasServers || !isIdle {
		s.nearlyFull.Store(room.Free < nearFull)
	}
}

func (s *freeSpace) askMasters(ctx context.Context) (*wire.StatFSReply, error) {
	room, err := s.master.StatFS(ctx)
	if err == nil {
		s.last.Store(room)
	}
	return room, err
}

// StatFS returns the capacity and free space of the cluster. If the masters do not answer before
// ctx ends, it returns their last answer.
func (s *freeSpace) StatFS(ctx context.Context) (*wire.StatFSReply, error) {
	room, err := s.askMasters(ctx)
	if last := s.last.Load(); err != nil && last != nil {
		return last, nil
	}
	return room, err
}

// StatFSOf is like StatFS, within the quotas of an inode's project.
func (v *Volume) StatFSOf(ctx context.Context, ino lcfs.Ino) (*wire.StatFSReply, error) {
	if ino == lcfs.RootIno { // only the root of a further volume is in a project
		return v.StatFS(ctx)
	}
	rec, err := ReadRecord(ctx, v.db.Peek, ino)
	id := rec.Project()
	if err != nil || id == 0 {
		return v.StatFS(ctx)
	}
	v.CommitGrowth(ctx)
	room, err := v.master.StatProject(ctx, id)
	if err == nil {
		v.space.lastOf.Store(id, room)
	} else if last, ok := v.space.lastOf.Load(id); ok {
		return last.(*wire.StatFSReply), nil
	}
	return room, err
}

// waitsForRoom reports whether a flush has left bytes in memory because the cluster is full. No
// bytes are lost then, and programs learn of the lack of room from fsync and close.
func waitsForRoom(flushed error) bool { return lcfs.KindOf(flushed) == lcfs.NoSpace }

// mayChangeDespite reports whether a file may get a new size or time after its flush has failed. A
// replay of the sync log would undo that change.
func (v *Volume) mayChangeDespite(ino lcfs.Ino, flushed error) bool {
	return waitsForRoom(flushed) && !v.data.IsLogged(ino)
}

// HasUnreportedLoss reports whether an inode has lost a change that no call has reported yet.
func (v *Volume) HasUnreportedLoss(ino lcfs.Ino) bool { return v.losses.UnreportedLoss(ino) != nil }

// countWithin is how long a report on projects waits for the mount's pending changes.
const countWithin = time.Second

// CommitGrowth commits the pending changes by which this mount has grown projects, so that the
// masters' totals include them. It gives up after countWithin.
func (v *Volume) CommitGrowth(ctx context.Context) {
	if v.quotas.rooms == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, countWithin)
	defer cancel()
	if files := v.quotas.rooms.WrittenFiles(); len(files) > 0 {
		_ = v.data.WriteOut(ctx, files...)
	}
	_ = v.db.Flush(ctx) // programs get the error of a loss from their own calls
}
