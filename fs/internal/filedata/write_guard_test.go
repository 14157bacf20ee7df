package filedata

import (
	"context"
	"errors"
	"testing"
	"time"

	"lcfs/fs/internal/chunkio/chunktest"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/test/harness"
)

// endingSession is a cluster whose session ends during a commit. No further session begins.
type endingSession struct {
	*chunktest.Cluster
	d *Data
}

func (s *endingSession) Commit(_ context.Context, updates []FileUpdate, _ []meta.ChunkCommit) error {
	for _, u := range updates {
		if u.Overtaken != nil && s.d.firstLiveSession.Load() == 0 {
			u.Overtaken(false)
		}
	}
	s.d.NoteSessionEnd()
	return lcfs.Fenced
}

// TestOvertakenAtSessionEnd ends the session during the commit of guarded stores. They wait for the
// next session, unless another mount has overtaken them: then fsync tells of the loss at once.
func TestOvertakenAtSessionEnd(t *testing.T) {
	for name, isOvertaken := range map[string]bool{"overtaken": true, "not overtaken": false} {
		t.Run(name, func(t *testing.T) {
			harness.RunInVirtualTime(t, func(t *testing.T) { testOvertakenAtSessionEnd(t, isOvertaken) })
		})
	}
}

func testOvertakenAtSessionEnd(t *testing.T, isOvertaken bool) {
	s := &endingSession{Cluster: chunktest.New(t.Errorf)}
	cfg, kept := newConfig(s.Cluster, 0), 0
	cfg.Meta, cfg.Keep = s, func(*Lost) { kept++ }
	s.d = New(cfg)
	defer s.d.Close()
	m, since := newModel(t, s.d, s.Cluster, 2, 1), time.Now().UnixNano()
	defer s.d.GuardStores([]lcfs.Ino{m.ino}, since)()
	m.writeMapped(0, 100)
	want, wantKept := error(lcfs.Interrupted), 0
	if isOvertaken {
		s.d.NoteVersion(m.ino, Version{V: 2, Ctime: since + 1}, false)
		want, wantKept = errOvertaken, 1
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if err := s.d.Flush(ctx, m.ino); !errors.Is(err, want) || kept != wantKept {
		t.Errorf("flush: %v, with %d copies for lost+found; want %v, with %d", err, kept, want, wantKept)
	}
}
