package ops_test

import (
	"context"
	"encoding/binary"
	"sync"
	"testing"
	"time"

	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/shares"
	"lcfs/internal/handover"
	"lcfs/internal/handover/handovertest"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/pkg/meta"
)

// refusingFrom grants only the locks that begin before an offset.
type refusingFrom struct {
	*granting
	off int64
}

func (r refusingFrom) Lock(ctx context.Context, l locks.Lock, wait bool, took func(error)) error {
	if l.Off < r.off {
		return r.granting.Lock(ctx, l, wait, took)
	}
	took(lcfs.Locked)
	return lcfs.Locked
}

// TestLostLocksOfRelease05 takes over from a process of 0.5 whose program has lost two locks.
func TestLostLocksOfRelease05(t *testing.T) {
	for name, c := range map[string]struct {
		isTaken, wasChanged, isChanged bool
		want                           int
	}{
		"free":              {want: 2},
		"one is taken":      {isTaken: true},
		"a noticed change":  {wasChanged: true},
		"an unknown change": {isChanged: true},
	} {
		t.Run(name, inVirtualTime(func(t *testing.T) {
			w := newWorld(t).withData(t)
			other := w.mount(t, false)
			ino := other.create(t, root, "db", meta.TypeFile|0o644)
			a, err := other.GetAttr(bg, ino)
			must(t, err)
			conn := w.Connect(false)
			defer conn.Close()
			conn.SetTrust(time.Second)
			w.locker = &granting{Conn: conn}
			p := w.startProcess(t, conn, handovertest.New(t))
			for _, off := range []int64{0, 10} {
				l := locks.Lock{Ino: ino, Owner: locks.Owner{ID: 1}, Range: lcfs.Range{Off: off, Len: 1}}
				must(t, p.vol.Lock(bg, l, false))
			}
			p.vol.LoseLocks()
			body := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, 1), uint64(a.Ctime-1))
			changed := handover.Flag(c.wasChanged) * uint64(a.Ctime)
			p.memory.Put(handover.Unlocked, body, uint64(ino), 1, uint64(a.Mtime), uint64(a.Ctime), 0, changed)
			if c.isChanged {
				_, err = other.SetAttr(bg, ino, ops.Change{Mtime: new(int64(1))})
				must(t, err)
			}
			if c.isTaken {
				w.locker = refusingFrom{&granting{Conn: conn}, 10}
			}

			p = p.dieAndRestart(t, w, false)
			defer p.stop()
			p.vol.KeepLostLocks(map[lcfs.Ino]map[uint64]bool{ino: {1: true}})
			var running sync.WaitGroup
			defer running.Wait()
			ctx, stop := context.WithCancel(bg)
			defer stop()
			running.Go(func() { _ = p.vol.Run(ctx) })
			_, err = p.vol.AwaitLockVerdict(bg)
			must(t, err)
			if held, lost := p.vol.Locks(), p.vol.ListLostLocks(); len(held) != c.want || len(lost) != 2-c.want {
				t.Errorf("the mount holds %v, and has lost %v", held, lost)
			}
			if n := len(p.memory.Heir(t).Inherited(handover.Unlocked)); n > 0 {
				t.Errorf("%d records of 0.5 are left", n)
			}
		}))
	}
}

// TestPartiesOfLostLocks checks whom the mount stops if it cannot see programs.
func TestPartiesOfLostLocks(t *testing.T) { inVirtualTime(testPartiesOfLostLocks)(t) }

func testPartiesOfLostLocks(t *testing.T) {
	w, locker := newWorld(t), &granting{}
	w.locker = locker
	m := w.mount(t, false)
	locker.Conn = m.conn
	for i, who := range []shares.Party{{Project: 1, User: 1}, {Project: 2}} {
		l := locks.Lock{Ino: root, Owner: locks.Owner{ID: uint64(i)}, Range: lcfs.Range{Len: 1}}
		must(t, m.Lock(context.WithValue(bg, shares.Key{}, &who), l, false))
	}
	m.LoseLocks()
	for who, want := range map[shares.Party]bool{
		{Project: 1, User: 1}: true, {Project: 1}: true, {Project: 2, User: 2}: true,
		{Project: 1, User: 2}: false, {Project: 3, User: 1}: false, {}: false,
	} {
		if m.Volume.MayHaveLostLock(who) != want {
			t.Errorf("%+v may have lost a lock: %v", who, !want)
		}
	}
}
