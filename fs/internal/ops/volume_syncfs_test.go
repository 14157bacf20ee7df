package ops_test

import (
	"context"
	"testing"
	"time"

	"lcfs/fs/internal/chunkio/chunktest"
	"lcfs/fs/internal/filedata"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// syncing is a mount that works alone, with an open file and a new name that are not durable.
type syncing struct {
	*mount
	t *testing.T
	w *world
	f ops.File
}

// onStep calls do before each step op of the chunkservers, until the returned function is called.
func (s syncing) onStep(op chunktest.Op, do func(over context.Context) error) (end func()) {
	over, end := context.WithCancel(s.t.Context())
	s.w.cluster.Fail = func(step chunktest.Op, _ lcfs.ChunkID) error {
		if step != op || over.Err() != nil {
			return nil
		}
		return do(over)
	}
	return end
}

func hangUntilOver(over context.Context) error { <-over.Done(); return nil }
func refuseAsFull(context.Context) error       { return lcfs.NoSpace }

// want calls SyncFS, and checks the kind of its error and how long it takes. Kind Other is success.
func (s syncing) want(ctx context.Context, kind lcfs.Kind, least, most time.Duration) {
	s.t.Helper()
	began := time.Now()
	err := s.Volume.SyncFS(ctx, s.conn.Trust)
	took := time.Since(began)
	if lcfs.KindOf(err) != kind || (err == nil) != (kind == lcfs.Other) || took < least || took > most {
		s.t.Errorf("%v after %v, want %q after %v to %v", err, took, kind, least, most)
	}
}

// wantDurable checks that SyncFS succeeds, and that another mount then finds the file's bytes.
func (s syncing) wantDurable() {
	s.t.Helper()
	s.want(bg, lcfs.Other, 0, 2*time.Second)
	other := s.w.mount(s.t, false)
	if got := other.read(s.t, other.openFile(s.t, s.f.Ino)); string(got) != "saved" {
		s.t.Errorf("the servers have %q", got)
	}
}

var syncFSCases = map[string]func(syncing){
	"healthy": syncing.wantDurable,
	"no trust": func(s syncing) {
		s.conn.Hold()
		s.conn.SetTrust(0)
		s.want(bg, lcfs.IO, 0, 0)
		s.conn.SetTrust(time.Hour)
		s.conn.Resume()
		s.wantDurable()
		s.conn.SetTrust(0)
		s.want(bg, lcfs.Other, 0, 0) // nothing is pending
	},
	"trust ends meanwhile": func(s syncing) {
		s.conn.Hold()
		time.AfterFunc(2500*time.Millisecond, func() { s.conn.SetTrust(0) })
		s.want(bg, lcfs.IO, 2*time.Second, 3*time.Second)
	},
	"a name is not answered": func(s syncing) {
		s.wantDurable()
		s.conn.Hold()
		s.create(s.t, root, "d", meta.TypeDir|0o755)
		s.want(bg, lcfs.IO, 10*time.Second, 11*time.Second)
	},
	"a chunkserver hangs": func(s syncing) {
		end := s.onStep(chunktest.OpSync, hangUntilOver)
		must(s.t, s.Write(bg, s.f, 0, make([]byte, 1<<20))) // too much for redo
		s.want(bg, lcfs.IO, 10*time.Second, 11*time.Second)
		end()
		s.want(bg, lcfs.Other, 0, time.Second)
	},
	"appends repeat in vain": func(s syncing) {
		s.w.cluster.Trust = true
		s.onStep(chunktest.OpSync, func(context.Context) error { return lcfs.Unavailable })
		must(s.t, s.Write(bg, s.f, 0, make([]byte, 300<<10)))
		ctx, cancel := context.WithTimeout(bg, 20*time.Second)
		defer cancel()
		s.want(ctx, lcfs.IO, 10*time.Second, 11*time.Second)
	},
	"a slow line": func(s syncing) {
		s.onStep(chunktest.OpAppend, func(context.Context) error { time.Sleep(8 * time.Second); return nil })
		must(s.t, s.Write(bg, s.f, 0, make([]byte, 3<<19)))
		s.want(bg, lcfs.Other, 16*time.Second, time.Minute)
	},
	"an interrupt": func(s syncing) {
		s.conn.Hold()
		ctx, cancel := context.WithTimeout(bg, time.Millisecond)
		defer cancel()
		s.want(ctx, lcfs.IO, time.Millisecond, time.Millisecond)
		s.conn.Resume()
		s.wantDurable()
	},
	"stores wait for room": func(s syncing) {
		end := s.onStep(chunktest.OpOpen, refuseAsFull)
		must(s.t, s.data.WriteMapped(bg, s.f.Ino, s.f.FID, filedata.Rules{}, 0, []byte("saved"), 1))
		s.want(bg, lcfs.NoSpace, 0, 5*time.Second)
		s.want(bg, lcfs.NoSpace, 0, 0)
		end()
		time.Sleep(time.Second)
		s.wantDurable()
	},
	"a loss": func(s syncing) {
		s.onStep(chunktest.OpOpen, refuseAsFull)
		s.want(bg, lcfs.NoSpace, 0, 5*time.Second)
		s.want(bg, lcfs.NoSpace, 0, 0) // the first call may have been a sync(2), which drops errors
		wantKind(s.t, "lcfs sync", s.SyncAll(bg), lcfs.NoSpace)
		s.want(bg, lcfs.Other, 0, 0)
		wantKind(s.t, "fsync", s.FsyncFile(bg, s.f), lcfs.NoSpace)
	},
	"a loss that a program hears first": func(s syncing) {
		s.onStep(chunktest.OpOpen, refuseAsFull)
		s.conn.Hold()
		time.AfterFunc(6*time.Second, func() {
			wantKind(s.t, "close", s.FlushFile(bg, s.f), lcfs.NoSpace)
			s.conn.Resume()
		})
		s.want(bg, lcfs.IO, 6*time.Second, 6*time.Second)
	},
}

func TestSyncFS(t *testing.T) {
	for name, run := range syncFSCases {
		t.Run(name, inVirtualTime(func(t *testing.T) {
			w := newWorld(t).withData(t)
			m := w.mount(t, false)
			m.grantVolumeLease()
			s := syncing{m, t, w, m.openFile(t, m.create(t, root, "f", meta.TypeFile|0o644))}
			must(t, m.Write(bg, s.f, 0, []byte("saved")))
			run(s)
		}))
	}
}
