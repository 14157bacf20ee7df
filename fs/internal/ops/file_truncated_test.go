package ops_test

import (
	"bytes"
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"lcfs/fs/internal/chunkio/chunktest"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/test/harness"
)

// moment is far shorter than the age at which a mount flushes all dirty bytes.
const moment = 200 * time.Millisecond

// rewrite is a mount that works alone, with a file that has durable content.
type rewrite struct {
	*mount
	t   *testing.T
	ino lcfs.Ino
}

func (r rewrite) open() ops.File {
	f, err := r.Open(bg, r.ino, false)
	must(r.t, err)
	return f
}

func (r rewrite) truncate(size int64) {
	_, err := r.SetAttr(bg, r.ino, ops.Change{Size: &size})
	must(r.t, err)
}

// writeAndClose writes one byte at offset 1.
func (r rewrite) writeAndClose(f ops.File) {
	must(r.t, r.Write(bg, f, 1, []byte("n")))
	must(r.t, r.FlushFile(bg, f))
	r.Release(f.Ino)
}

func (r rewrite) save() {
	f := r.open()
	r.truncate(0)
	r.writeAndClose(f)
}

// TestTruncatedLeavesAtClose checks which files have their bytes committed a moment after a close.
func TestTruncatedLeavesAtClose(t *testing.T) {
	for name, c := range map[string]struct {
		sent bool
		do   func(rewrite)
	}{
		"O_TRUNC":                {true, rewrite.save},
		"saved twice":            {true, func(r rewrite) { r.save(); r.save() }},
		"shortened":              {true, func(r rewrite) { f := r.open(); r.truncate(1); r.writeAndClose(f) }},
		"truncated before open":  {true, func(r rewrite) { r.truncate(0); r.writeAndClose(r.open()) }},
		"while a reader remains": {true, func(r rewrite) { r.open(); r.save() }},
		"written much later": {true, func(r rewrite) {
			f := r.open()
			r.truncate(0)
			r.Release(r.open().Ino)
			time.Sleep(time.Minute)
			r.writeAndClose(f)
		}},
		"old content was unsent": {true, func(r rewrite) {
			r.truncate(0)
			time.Sleep(time.Minute)
			r.writeAndClose(r.open())
			r.save()
		}},
		"overwritten in flight": {true, func(r rewrite) {
			f := r.open()
			r.truncate(0)
			must(r.t, r.Write(bg, f, 0, make([]byte, 4<<20))) // leaves at once, but its commit waits
			r.writeAndClose(f)
		}},
		"opened by the previous process": {true, func(r rewrite) {
			f := ops.File{Ino: r.ino, FID: r.attr(r.t, r.ino).FID}
			r.Volume.Reopen(&f)
			r.writeAndClose(f)
		}},
		"closed only by a reader": {false, func(r rewrite) {
			f := r.open()
			r.truncate(0)
			must(r.t, r.Write(bg, f, 0, []byte("new")))
			r.Volume.ReleaseReader(r.open().Ino)
		}},
		"not truncated":   {false, func(r rewrite) { r.writeAndClose(r.open()) }},
		"extended":        {false, func(r rewrite) { f := r.open(); r.truncate(100); r.writeAndClose(f) }},
		"saved long ago":  {false, func(r rewrite) { r.save(); time.Sleep(time.Minute); r.writeAndClose(r.open()) }},
		"without content": {false, func(r rewrite) { r.truncate(0); time.Sleep(time.Minute); r.save() }},
	} {
		t.Run(name, inVirtualTime(func(t *testing.T) {
			m := newWorld(t).withData(t).mount(t, false)
			m.grantVolumeLease()
			r := rewrite{m, t, m.create(t, root, "f", meta.TypeFile|0o644)}
			r.writeAndClose(r.open())
			must(t, m.Persist(bg))
			c.do(r)
			time.Sleep(moment)
			if left := m.data.PendingBytes(r.ino); (left == 0) != c.sent {
				t.Errorf("%d bytes are unsent; want them sent: %v", left, c.sent)
			}
		}))
	}
}

// TestTruncatedShareCommits rewrites 1,000 files, five in each millisecond.
func TestTruncatedShareCommits(t *testing.T) { harness.RunInVirtualTime(t, testTruncatedShareCommits) }

func testTruncatedShareCommits(t *testing.T) {
	w := newWorld(t).withData(t)
	var commands atomic.Int32
	refuse := w.Refuse
	w.Refuse = func(c *meta.Commit) lcfs.Kind { commands.Add(1); return refuse(c) }
	m := w.mount(t, false)
	m.grantVolumeLease()
	files := make([]rewrite, 1000)
	for i := range files {
		files[i] = rewrite{m, t, m.create(t, root, fmt.Sprint(i), meta.TypeFile|0o644)}
		files[i].writeAndClose(files[i].open())
	}
	must(t, m.Persist(bg))
	time.Sleep(time.Minute)
	commands.Store(0)
	before := w.cluster.Count().Synced
	for _, r := range files {
		r.save()
		time.Sleep(200 * time.Microsecond)
	}
	time.Sleep(time.Minute)
	syncs := w.cluster.Count().Synced - before
	t.Logf("%d commands, %d syncs of the replicas", commands.Load(), syncs)
	if commands.Load() > 100 || syncs > 50 {
		t.Error("the files share too few commits")
	}
}

// TestTruncatedCloseDoesNotWait saves a file while no chunkserver syncs.
func TestTruncatedCloseDoesNotWait(t *testing.T) {
	harness.RunInVirtualTime(t, testTruncatedCloseDoesNotWait)
}

func testTruncatedCloseDoesNotWait(t *testing.T) {
	w := newWorld(t).withData(t)
	hang, resume := context.WithCancel(bg)
	defer resume()
	w.cluster.Fail = func(op chunktest.Op, _ lcfs.ChunkID) error {
		if op == chunktest.OpSync {
			<-hang.Done()
		}
		return nil
	}
	m := w.mount(t, false)
	m.grantVolumeLease()
	r := rewrite{m, t, m.create(t, root, "f", meta.TypeFile|0o644)}
	r.truncate(100)
	began := time.Now()
	if r.save(); time.Since(began) > 0 {
		t.Errorf("the program has waited for %v", time.Since(began))
	}
	time.Sleep(moment)
	resume()
	time.Sleep(moment)
	other := w.mount(t, false)
	if got := other.read(t, other.openFile(t, r.ino)); !bytes.Equal(got, []byte("\x00n")) {
		t.Errorf("the servers have %q", got)
	}
}
