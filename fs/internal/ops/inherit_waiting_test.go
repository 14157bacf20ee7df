package ops_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/fs/internal/chunkio/chunktest"
	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/internal/handover"
	"lcfs/internal/handover/handovertest"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// asMount gives a process the helpers of a mount.
func (p *process) asMount() *mount {
	return &mount{Volume: p.vol, names: volume{p.names}, data: p.data, keeper: p.keeper, conn: p.Conn}
}

// kill ends the process without a flush, and returns its memory. It needs virtual time.
func (p *process) kill(t *testing.T) handovertest.Memory {
	synctest.Wait()
	memory := p.memory.Heir(t)
	p.withNamesLocked(func() { p.dying = true })
	p.data.Close()
	return memory
}

// waitingStores is a file whose stores through a mapping wait for room.
type waitingStores struct {
	*process
	t      *testing.T
	w      *world
	other  *mount
	ino    lcfs.Ino
	source lcfs.Ino // has other content
	full   atomic.Bool
}

const fewNodes = 8

func newWaitingStores(t *testing.T, beforeStore func(*waitingStores)) *waitingStores {
	w := newWorld(t).withData(t)
	s := &waitingStores{t: t, w: w, other: w.mount(t, false)}
	w.cluster.Fail = func(op chunktest.Op, _ lcfs.ChunkID) error {
		if s.full.Load() && op == chunktest.OpOpen {
			return lcfs.NoSpace
		}
		return nil
	}
	s.ino, s.source = s.other.create(t, root, "f", meta.TypeFile|0o644), s.other.create(t, root, "s", meta.TypeFile)
	s.other.write(t, s.source, 0, "their content")
	must(t, s.other.SyncAll(bg))
	conn := w.Connect(false)
	s.process = w.startProcess(t, conn, handovertest.New(t), func(c *metadata.Config) { c.MaxNodes = fewNodes })
	t.Cleanup(func() {
		s.data.Close()
		conn.Close()
	})
	s.full.Store(true)
	f := s.asMount().openFile(t, s.ino)
	beforeStore(s)
	must(t, s.vol.WriteMapped(bg, f, 0, []byte("stored")))
	wantKind(t, "flush", s.vol.FlushFile(bg, f), lcfs.NoSpace)
	s.vol.Release(s.ino)
	return s
}

func (s *waitingStores) setAttr(m *ops.Volume, c ops.Change) {
	_, err := m.SetAttr(bg, s.ino, c)
	must(s.t, err)
}

func (s *waitingStores) replaceContent() {
	from := ops.Source{Ino: s.source, FID: s.other.attr(s.t, s.source).FID}
	_, err := s.other.Copy(bg, from, 0, s.other.openFile(s.t, s.ino), 0, 13)
	must(s.t, err)
}

// replaceKeepingTime replaces the content, and sets the mtime back.
func (s *waitingStores) replaceKeepingTime() {
	mtime := s.other.attr(s.t, s.ino).Mtime
	s.replaceContent()
	s.setAttr(s.other.Volume, ops.Change{Mtime: &mtime})
}

func (s *waitingStores) rename()   { must(s.t, s.other.Rename(bg, root, "f", root, "g", 0)) }
func (s *waitingStores) ownChmod() { s.setAttr(s.vol, ops.Change{Mode: new(uint32(0o644))}) }
func (s *waitingStores) ownTouch() { s.setAttr(s.vol, ops.Change{Mtime: new(ops.Now)}) }
func (s *waitingStores) takeOver() { s.process = s.w.startProcess(s.t, s.Conn, s.kill(s.t)) }

// takeOverFromOld is like takeOver, after a process of 0.4.
func (s *waitingStores) takeOverFromOld() {
	memory := s.kill(s.t)
	for _, r := range memory.Inherited(handover.History) {
		r.Drop()
	}
	s.process = s.w.startProcess(s.t, s.Conn, memory)
}

// touchAndDie leaves the answer to a change of the mtime to the next process.
func (s *waitingStores) touchAndDie() {
	s.asMount().grantVolumeLease()
	s.asMount().attr(s.t, s.ino)
	s.ownTouch()
	s.takeOver()
	<-s.vol.Settled()
	s.asMount().recallVolumeLease(s.t)
}

// evict reads other inodes until the file has left the cache.
func (s *waitingStores) evict() {
	for i := range 5 * fewNodes {
		s.asMount().attr(s.t, s.other.create(s.t, root, fmt.Sprint("other", i), meta.TypeFile))
	}
}

// TestWaitingStoresKeepHistory makes a mount forget a file while stores wait for room. Only another
// mount's change of the content overtakes the stores, and no change of attributes hides it.
func TestWaitingStoresKeepHistory(t *testing.T) {
	type (
		stores = *waitingStores
		steps  = []func(stores)
	)
	for name, c := range map[string]struct {
		evictFirst, overtaken bool
		steps                 steps
	}{
		"content, takeover": {overtaken: true, steps: steps{stores.replaceContent, stores.ownChmod, stores.takeOver}},
		"content, eviction": {overtaken: true, steps: steps{stores.replaceContent, stores.ownChmod, stores.evict}},
		"content, 0.4": {overtaken: true,
			steps: steps{stores.replaceContent, stores.ownChmod, stores.takeOverFromOld}},
		"content, touch, two takeovers": {overtaken: true,
			steps: steps{stores.replaceContent, stores.ownTouch, stores.takeOver, stores.takeOver}},
		"takeover, content":         {overtaken: true, steps: steps{stores.takeOver, stores.replaceContent}},
		"content with the old time": {overtaken: true, steps: steps{stores.takeOver, stores.replaceKeepingTime}},
		"rename, takeover":          {steps: steps{stores.rename, stores.takeOver}},
		"rename, eviction":          {steps: steps{stores.rename, stores.evict}},
		"eviction first, rename":    {evictFirst: true, steps: steps{stores.rename}},
		"touch, takeover":           {steps: steps{stores.ownTouch, stores.takeOver, stores.rename}},
		"inherited touch":           {steps: steps{stores.touchAndDie, stores.rename}},
	} {
		t.Run(name, inVirtualTime(func(t *testing.T) {
			s := newWaitingStores(t, func(s stores) {
				if c.evictFirst {
					s.evict()
				}
			})
			for _, step := range c.steps {
				step(s)
			}
			s.full.Store(false)
			time.Sleep(time.Minute) // the writer and the file have backed off
			must(t, s.data.WriteOut(bg))
			must(t, s.keeper.Save(bg))
			want, wantSaved := "stored", 0
			if c.overtaken {
				want, wantSaved = "their content", 1
			}
			saved, _ := s.w.readLostFound(t)
			if c.overtaken && !strings.Contains(saved["missing.txt"], "as others have it now") {
				t.Errorf("missing.txt does not tell of the other mount's bytes: %q", saved)
			}
			delete(saved, "missing.txt")
			if got := string(s.other.read(t, s.other.openFile(t, s.ino))); got != want || len(saved) != wantSaved {
				t.Errorf("the file has %q, want %q; lost+found has %q", got, want, saved)
			}
			if left := s.kill(t).Inherited(handover.History); len(left) > 0 {
				t.Errorf("%d records are left", len(left))
			}
		}))
	}
}
