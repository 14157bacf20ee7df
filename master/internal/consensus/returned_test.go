package consensus

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// kill ends a node without a hand-over of the lead, as if its process had been killed.
func (c *masters) kill(t *testing.T, id lcfs.ServerID) {
	t.Helper()
	c.lan.disconnect(id)
	if err := c.nodes[id].Close(); err != nil {
		t.Fatal(err)
	}
	c.lan.disconnect("")
}

// TestElectionBehindUnknownTerm has a master that lacks committed entries know a later term than
// the others, as it had just stood for election when the power failed.
func TestElectionBehindUnknownTerm(t *testing.T) { memnet.Run(t, testElectionBehindUnknownTerm) }

func testElectionBehindUnknownTerm(t *testing.T) {
	c := startMasters(t)
	c.propose(t, []byte("everywhere"))
	c.awaitSameState(t)
	c.kill(t, "m3")
	c.propose(t, []byte("not on m3"))
	_, _, term := c.awaitLeader(t).Leader()
	c.kill(t, "m2")
	c.kill(t, "m1")
	v, err := openVote(disk.OS{}, filepath.Join(c.dir, "m3"), false, func(err error) { t.Fatal(err) })
	if err == nil {
		err = v.SetUint64([]byte("CurrentTerm"), term+1)
	}
	if err != nil {
		t.Fatal(err)
	}
	_ = v.file.Close()
	for _, id := range []lcfs.ServerID{"m1", "m2", "m3"} {
		c.start(t, id, c.machines[id])
	}
	c.propose(t, []byte("goes on"))
	c.awaitSameState(t)
}

// counter counts the lines of a log that have some text.
type counter struct {
	slog.Handler
	text string
	n    *atomic.Int32
}

func (c counter) Enabled(context.Context, slog.Level) bool { return true }
func (c counter) WithAttrs([]slog.Attr) slog.Handler       { return c }

func (c counter) Handle(_ context.Context, r slog.Record) error {
	if strings.Contains(r.Message, c.text) {
		c.n.Add(1)
	}
	return nil
}

// TestOldCopyElectsNobodyBehind has m1 and m2 accept changes while m3 is down. Then m2 comes back
// with an old copy of its directory, and m3 too. They are more than half of the masters, but
// neither may lead: m1 answers and has changes that they lack. It cannot connect to them for a
// while, so that it cannot win before they have tried.
func TestOldCopyElectsNobodyBehind(t *testing.T) { memnet.Run(t, testOldCopyElectsNobodyBehind) }

func testOldCopyElectsNobodyBehind(t *testing.T) {
	c := startMasters(t)
	c.propose(t, []byte("everywhere"))
	c.awaitSameState(t)
	dir, copied := filepath.Join(c.dir, "m2"), filepath.Join(c.dir, "copy")
	old := c.stop(t, "m2")
	if err := os.CopyFS(copied, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	c.start(t, "m2", old.savedCopy())
	c.awaitSameState(t)
	third := c.stop(t, "m3")
	for i := range 10 {
		c.propose(t, fmt.Append(nil, i))
	}
	c.stop(t, "m2")
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(copied, dir); err != nil {
		t.Fatal(err)
	}
	first := c.machines["m1"]
	had := first.state()
	first.restored = func() { t.Error("m1 has got another state") }

	c.lan.withLock(func() { c.lan.mute = "m1" })
	var tries atomic.Int32
	c.log = slog.New(counter{slog.DiscardHandler, "restarting election", &tries})
	c.start(t, "m2", old)
	harness.Await(t, "m2 has asked m1", c.nodes["m2"].rejoin.isOver) // that is more than half
	c.start(t, "m3", third)
	harness.Await(t, "m2 and m3 trying to lead", func() bool {
		for _, id := range []lcfs.ServerID{"m2", "m3"} {
			if isLeading(c.nodes[id])() {
				t.Fatalf("%s leads without what m1 and m2 have acknowledged", id)
			}
			if a := c.nodes[id].rejoin; !a.preferenceOver.Load() { // what may be committed counts
				tries.Store(0)
			}
		}
		return tries.Load() > 5
	})
	if holder, yes := c.nodes["m2"].LacksEntries(); !yes || holder != "m1" {
		t.Errorf("m2 lacks what %q has: %v", holder, yes)
	}
	c.lan.withLock(func() { c.lan.mute = "" })
	c.propose(t, []byte("goes on"))
	c.awaitSameState(t)
	if at, sum := c.machines["m2"].Sum(had[0]); at != had[0] || sum != had[2] {
		t.Error("changes that were acknowledged are gone")
	}
}

// TestStoppingMasterHasNotAnswered stops a master while another one asks how far it is. One of an
// older version, which hangs up each time, has answered.
func TestStoppingMasterHasNotAnswered(t *testing.T) { memnet.Run(t, testStoppingMasterHasNotAnswered) }

func testStoppingMasterHasNotAnswered(t *testing.T) {
	var l lan
	s := newStreamLayer(t.Context(), l.listen(t, "m1"), "m1", nil, nil)
	defer s.Close()
	asked := make(chan struct{})
	stopping := newStreamLayer(t.Context(), l.listen(t, "m2"), "m2", nil, func(string, progress) (progress, error) {
		close(asked)
		return progress{}, lcfs.Errorf("answer a master", lcfs.Interrupted, "it is being stopped")
	})
	go func() {
		<-asked
		_ = stopping.Close()
	}()
	if p, err := s.exchangeProgress(t.Context(), "m2", progress{}); err == nil {
		t.Errorf("one that stops has answered %+v", p)
	}

	older := l.listen(t, "m3")
	defer older.Close()
	go func() {
		for {
			c, err := older.Accept()
			if err != nil {
				return
			}
			_, _ = io.ReadFull(c, make([]byte, len(greeting)+2+len("m3")))
			_, _ = c.Write([]byte{1})
			_ = c.Close()
		}
	}()
	if p, err := s.exchangeProgress(t.Context(), "m3", progress{}); err != nil || p != (progress{}) {
		t.Errorf("an older one has answered %+v, %v", p, err)
	}
}
