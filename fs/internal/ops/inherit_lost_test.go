package ops_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/fs/internal/losses"
	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/salvage"
	"lcfs/fs/internal/unsent"
	"lcfs/internal/handover/handovertest"
	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/test/harness"
)

// startAlone returns a process with the lease on the whole volume, and the directory top/dir.
func startAlone(t *testing.T) (w *world, p *process, dir lcfs.Ino) {
	w = newWorld(t).withData(t)
	conn := w.Connect(false)
	t.Cleanup(conn.Close)
	p = w.startProcess(t, conn, handovertest.New(t))
	m := p.asMount()
	m.grantVolumeLease()
	return w, p, m.create(t, m.create(t, root, "top", meta.TypeDir|0o755), "dir", meta.TypeDir|0o755)
}

// cutOff flushes the process, and lets no later command leave it.
func (p *process) cutOff(t *testing.T) {
	must(t, p.vol.SyncAll(bg))
	p.withNamesLocked(func() { p.dying = true })
}

// buildCommand turns the pending changes of a process that is cut off into a command.
func (p *process) buildCommand() {
	over, cancel := context.WithCancel(bg)
	cancel()
	_ = p.names.Flush(over)
}

// replaceOffline returns the next process, whose commands get no answer.
func (p *process) replaceOffline(t *testing.T, w *world) *process {
	memory := p.kill(t)
	p.Hold()
	next := w.startProcess(t, p.Conn, memory)
	t.Cleanup(next.data.Close)
	return next
}

// wantSaved compares the files in lost+found, and returns undone.txt.
func (p *process) wantSaved(t *testing.T, w *world, want map[string]string) (list string) {
	t.Helper()
	must(t, p.keeper.Save(bg))
	files, list := w.readLostFound(t)
	maps.DeleteFunc(files, func(_, what string) bool { return strings.HasPrefix(what, "40700 ") }) // of unknown mode
	if !maps.Equal(files, want) {
		t.Errorf("kept:\n%s\nwant:\n%s\n%s", formatLines(files), formatLines(want), list)
	}
	return list
}

// endMount writes the unsent changes of a process to the local disk, and has a new mount save them.
func (p *process) endMount(t *testing.T, w *world) {
	dir := &unsent.Dir{Path: t.TempDir(), Disk: disk.OS{}, Volume: w.keyring.VID(), Keys: w.ring}
	incidents, _ := p.keeper.DescribeUnsent()
	file, err := dir.Write(bg, incidents)
	must(t, err)
	file.Release()
	p.Fence()
	m := w.mount(t, false)
	p.keeper = salvage.New(salvage.Config{Losses: losses.New(), Unsent: dir, Log: slog.New(slog.DiscardHandler)})
	p.keeper.Connect(m.names.DB, m.data)
	ctx, tried := context.WithCancel(bg)
	p.keeper.SaveUnsent(ctx, tried)
}

// TestSalvageInherited replaces a process that is cut off, and ends the session or the mount.
func TestSalvageInherited(t *testing.T) {
	endSession := func(p *process, _ *testing.T, _ *world) { p.asMount().endSession() }
	t.Run("in commands", inVirtualTime(func(t *testing.T) { testSalvageInherited(t, true, endSession) }))
	t.Run("in no command", inVirtualTime(func(t *testing.T) { testSalvageInherited(t, false, endSession) }))
	t.Run("the mount ends", inVirtualTime(func(t *testing.T) { testSalvageInherited(t, true, (*process).endMount) }))
}

func testSalvageInherited(t *testing.T, built bool, end func(*process, *testing.T, *world)) {
	w, p, dir := startAlone(t)
	m, old := p.asMount(), map[string]lcfs.Ino{}
	for _, name := range []string{"edited", "rewritten", "cut", "punched", "copied over", "moved", "removed"} {
		old[name] = m.create(t, dir, name, meta.TypeFile|0o640)
		m.write(t, old[name], 0, "0123456789")
	}
	p.cutOff(t)
	// The files do not count as closed, or later changes would wait for the masters.
	write := func(ino lcfs.Ino, off int64, text string) {
		must(t, m.Write(bg, m.openFile(t, ino), off, []byte(text)))
		m.Volume.ReleaseReader(ino)
	}
	step := func(_ any, err error) {
		if must(t, err); built {
			p.buildCommand()
		}
	}
	sub := m.create(t, dir, "sub", meta.TypeDir|0o750)
	made := m.create(t, sub, "first name", meta.TypeFile|0o604)
	step(m.Symlink(bg, sub, "link", "new", ops.Caller{UID: 7}))
	step(nil, m.Rename(bg, sub, "first name", sub, "new", 0))
	write(made, 0, "new text")
	write(old["edited"], 3, "xyz")
	step(m.SetAttr(bg, old["rewritten"], ops.Change{Size: new(int64(0))}))
	write(old["rewritten"], 2, "ab")
	step(m.SetAttr(bg, old["cut"], ops.Change{Size: new(int64(4))}))
	write(old["cut"], 6, "c")
	step(nil, m.Allocate(bg, old["punched"], ops.AllocatePunchHole|ops.AllocateKeepSize, lcfs.Range{Off: 2, Len: 2}))
	write(old["punched"], 0, "p")
	from := ops.Source{Ino: old["moved"], FID: m.attr(t, old["moved"]).FID}
	step(m.Copy(bg, from, 5, m.openFile(t, old["copied over"]), 0, 5))
	step(m.Copy(bg, from, 0, m.openFile(t, m.create(t, dir, "copy", meta.TypeFile|0o644)), 0, 10))
	step(nil, m.Rename(bg, dir, "moved", sub, "there", 0))
	write(old["removed"], 0, "unwanted")
	step(nil, m.Unlink(bg, dir, "removed"))

	p = p.replaceOffline(t, w).replaceOffline(t, w)
	end(p, t, w)
	list := p.wantSaved(t, w, map[string]string{
		"top/dir/sub":         "40750 0 ",
		"top/dir/sub/new":     "100604 0 new text",
		"top/dir/sub/link":    "120777 7 new",
		"top/dir/edited":      "100640 0 012xyz6789",
		"top/dir/rewritten":   "100640 0 \x00\x00ab",
		"top/dir/cut":         "100640 0 0123\x00\x00c",
		"top/dir/copied over": "100640 0 5678956789",
		"top/dir/punched":     "100640 0 p123456789",
		"missing.txt":         "100600 0 top/dir/punched: old bytes may show where programs had made holes\n",
		"top/dir/copy":        "100644 0 0123456789",
	})
	for _, line := range []string{"moved    top/dir/moved is there again; it had gone to top/dir/sub/there",
		"removed  top/dir/removed is there again"} {
		if !strings.Contains(list, line+"\n") {
			t.Errorf("undone.txt lacks %q:\n%s", line, list)
		}
	}
}

// TestInheritedCargo kills a process while a batch with the bytes of a closed file is in flight. If
// the masters refuse the batch because the chunk is closed by now, no change may be lost with it.
func TestInheritedCargo(t *testing.T) {
	for name, refusal := range map[string]lcfs.Kind{"applied": 0, "chunk is closed": lcfs.ChunkClosed} {
		t.Run(name, inVirtualTime(func(t *testing.T) {
			w, p, dir := startAlone(t)
			p.cutOff(t)
			p.dead = make(chan struct{})
			ino := p.asMount().create(t, dir, "new", meta.TypeFile|0o644)
			p.asMount().write(t, ino, 0, "text")
			p.asMount().create(t, dir, "done", meta.TypeFile|0o644)
			p.buildCommand()
			time.Sleep(time.Second)
			pass, cargoes := w.Refuse, 0
			w.Refuse = func(c *meta.Commit) lcfs.Kind {
				if len(c.Dentries) > 0 && len(c.Extents) > 0 {
					if cargoes++; refusal != 0 {
						return refusal
					}
				}
				return pass(c)
			}
			memory := p.memory.Heir(t)
			close(p.dead)
			p.data.Close()
			p = w.startProcess(t, p.Conn, memory)
			defer p.stop()
			must(t, p.vol.SyncAll(bg))
			if cargoes != 1 {
				t.Errorf("the masters got %d batches with cargo", cargoes)
			}
			other := w.mount(t, false)
			other.wantNames(t, dir, "done", "new")
			if got := other.read(t, other.openFile(t, ino)); string(got) != "text" {
				t.Errorf("the file has %q", got)
			}
		}))
	}
}

// TestSalvageInheritedRefused has the masters refuse an inherited change, within the session.
func TestSalvageInheritedRefused(t *testing.T) {
	harness.RunInVirtualTime(t, func(t *testing.T) {
		w, p, dir := startAlone(t)
		p.cutOff(t)
		p.asMount().write(t, p.asMount().create(t, dir, "new", meta.TypeFile|0o644), 0, "text")
		p = p.replaceOffline(t, w)
		pass := w.Refuse
		w.Refuse = func(*meta.Commit) lcfs.Kind { return lcfs.Quota }
		p.Resume()
		w.Refuse = pass
		p.wantSaved(t, w, map[string]string{"top/dir/new": "100644 0 text"})
	})
}

// TestSalvageInheritedPromise loses a new file whose only name is promised.
func TestSalvageInheritedPromise(t *testing.T) {
	harness.RunInVirtualTime(t, func(t *testing.T) {
		w, p, dir := startAlone(t)
		p.cutOff(t)
		_, f, err := p.vol.Tmpfile(bg, dir, meta.TypeFile|0o640, ops.Caller{}, false)
		must(t, err)
		must(t, p.vol.Write(bg, f, 0, []byte("text")))
		must(t, p.names.ChangeUnseen(bg, func(tx *metadata.Tx) error { // as Link, which would begin a flush
			above, _, err := tx.Resolve(dir, "new")
			if err != nil {
				return err
			}
			n, err := tx.Inode(f.Ino)
			if err == nil {
				tx.PromiseName(above, "new", n).Completes(nil, tx.Now(n))
			}
			return err
		}))
		p = p.replaceOffline(t, w)
		p.asMount().endSession()
		p.wantSaved(t, w, map[string]string{"top/dir/new": "100640 0 text"})
	})
}

// TestSalvageWithoutRecord loses bytes of files that neither the cache nor the volume has.
func TestSalvageWithoutRecord(t *testing.T) {
	for name, lose := range map[string]func(t *testing.T, w *world, p *process, dir lcfs.Ino) (*process, lcfs.Ino){
		"the process ends before it has saved a new file": func(t *testing.T, w *world, p *process,
			dir lcfs.Ino) (*process, lcfs.Ino) {
			p.cutOff(t)
			ino := p.asMount().create(t, dir, "f", meta.TypeFile|0o644)
			p.asMount().write(t, ino, 0, "text")
			p.asMount().endSession()
			p = p.replaceOffline(t, w)
			p.Resume()
			return p, ino
		},
		"another mount removes the file": func(t *testing.T, w *world, p *process, dir lcfs.Ino) (*process, lcfs.Ino) {
			ino := p.asMount().create(t, dir, "f", meta.TypeFile|0o644)
			p.cutOff(t)
			p.asMount().write(t, ino, 0, "text")
			p = p.replaceOffline(t, w)
			must(t, w.mount(t, false).Unlink(bg, dir, "f"))
			synctest.Wait()
			p.asMount().endSession()
			return p, ino
		},
		"another mount removes the file, and reads on": func(t *testing.T, w *world, p *process,
			dir lcfs.Ino) (*process, lcfs.Ino) {
			ino := p.asMount().create(t, dir, "f", meta.TypeFile|0o600)
			p.cutOff(t)
			p.asMount().write(t, ino, 0, "text")
			p = p.replaceOffline(t, w)
			other := w.mount(t, false)
			other.openFile(t, ino)
			must(t, other.Unlink(bg, dir, "f"))
			p.endMount(t, w)
			return p, ino
		},
	} {
		t.Run(name, inVirtualTime(func(t *testing.T) {
			w, p, dir := startAlone(t)
			p, ino := lose(t, w, p, dir)
			must(t, p.keeper.Save(bg))
			files, _ := w.readLostFound(t)
			if got := files[fmt.Sprint("without-a-known-name-", ino)]; got != "100600 0 text" {
				t.Errorf("lost+found has %q", files)
			}
		}))
	}
}

// TestLinkOfDurableBytesWaits names a synced file that has no name, while the mount is cut off. The
// end of the session frees such a file, so the call must not succeed.
func TestLinkOfDurableBytesWaits(t *testing.T) {
	for _, tail := range []string{"", "tail"} {
		t.Run("then "+tail, inVirtualTime(func(t *testing.T) {
			_, p, dir := startAlone(t)
			t.Cleanup(p.data.Close)
			m := p.asMount()
			unnamed, _, err := m.Tmpfile(bg, dir, meta.TypeFile|0o640, ops.Caller{}, false)
			must(t, err)
			m.write(t, unnamed.Ino, 0, "synced")
			must(t, m.SyncAll(bg))
			p.Hold()
			m.write(t, unnamed.Ino, 6, tail)
			linked := make(chan error, 1)
			go func() {
				_, err := m.Link(bg, unnamed.Ino, dir, "linked")
				linked <- err
			}()
			if synctest.Wait(); len(linked) > 0 {
				t.Error("the link has not waited for the masters")
			}
			p.Resume()
			must(t, <-linked)
		}))
	}
}

// TestSalvageBesideSameWriter loses a write to a file that one other mount has written before and
// after it. The extents were not cached, so the copy is a mixture and has to say so.
func TestSalvageBesideSameWriter(t *testing.T) {
	harness.RunInVirtualTime(t, func(t *testing.T) {
		w := newWorld(t).withData(t)
		m, other := w.mount(t, false), w.mount(t, false)
		ino := other.create(t, root, "f", meta.TypeFile|0o640)
		other.write(t, ino, 0, "before")
		must(t, other.SyncAll(bg))
		must(t, m.Write(bg, m.openFile(t, ino), 0, []byte("xx")))
		other.write(t, ino, 0, "behind")
		must(t, other.SyncAll(bg))
		m.endSession()
		must(t, m.keeper.Save(bg))
		files, _ := w.readLostFound(t)
		if files["f"] != "100640 0 xxhind" || !strings.Contains(files["missing.txt"], "as others have it now") {
			t.Errorf("lost+found has %q", files)
		}
	})
}

// findSavedFile returns the copy of the only file below top/dir.
func (m *mount) findSavedFile(t *testing.T) lcfs.Ino {
	at := root
	for range []string{"lost+found", "HOST-TIME", "top", "dir", "f"} { // each is the first in its directory
		list, _, err := m.List(bg, at)
		must(t, err)
		at = slices.MinFunc(list, func(a, b metadata.Entry) int { return strings.Compare(a.Name, b.Name) }).Ino
	}
	return at
}

// TestSalvageKeepsTimeOfWrite loses a write, and a chmod after it.
func TestSalvageKeepsTimeOfWrite(t *testing.T) {
	harness.RunInVirtualTime(t, func(t *testing.T) {
		w, p, dir := startAlone(t)
		t.Cleanup(p.data.Close)
		m := p.asMount()
		ino := m.create(t, dir, "f", meta.TypeFile|0o640)
		p.cutOff(t)
		time.Sleep(time.Second)
		m.write(t, ino, 0, "text")
		time.Sleep(time.Second)
		seen, err := m.SetAttr(bg, ino, ops.Change{Mode: new(uint32(0o600))})
		must(t, err)
		p.endMount(t, w)
		m = w.mount(t, false)
		if got := m.attr(t, m.findSavedFile(t)).Mtime; got != seen.Mtime {
			t.Errorf("the copy has the time %d, want %d", got, seen.Mtime)
		}
	})
}

// TestSalvageInheritedXattrs loses a write to a file whose attributes are not cached.
func TestSalvageInheritedXattrs(t *testing.T) {
	harness.RunInVirtualTime(t, func(t *testing.T) {
		w, p, dir := startAlone(t)
		ino := p.asMount().create(t, dir, "f", meta.TypeFile|0o640)
		must(t, p.vol.SetXattr(bg, ino, "user.a", []byte("earlier"), 0))
		p.cutOff(t)
		p.asMount().write(t, ino, 0, "text")
		p = p.replaceOffline(t, w)
		p.endMount(t, w)
		m := w.mount(t, false)
		at := m.findSavedFile(t)
		if value, err := m.GetXattr(bg, at, "user.a"); at == ino || string(value) != "earlier" {
			t.Errorf("the copy has the attribute %q: %v", value, err)
		}
	})
}

// TestSalvageInheritedNames loses the name of a synced copy that had none, and a move into a new
// directory. The end of the session frees the copy, so lost+found has to admit the gap.
func TestSalvageInheritedNames(t *testing.T) {
	inVirtualTime(func(t *testing.T) {
		w, p, dir := startAlone(t)
		m := p.asMount()
		old := m.create(t, dir, "old", meta.TypeFile|0o640)
		m.write(t, old, 0, "synced")
		unnamed, f, err := m.Tmpfile(bg, dir, meta.TypeFile|0o640, ops.Caller{}, false)
		must(t, errors.Join(err, m.SyncAll(bg)))
		_, err = m.Copy(bg, ops.Source{Ino: old, FID: m.attr(t, old).FID}, 0, f, 0, 6)
		must(t, err)
		p.cutOff(t)
		_, err = m.Link(bg, unnamed.Ino, dir, "linked")
		must(t, err)
		sub := m.create(t, dir, "sub", meta.TypeDir|0o750)
		_, err = m.SetAttr(bg, old, ops.Change{Mode: new(uint32(0o600))})
		must(t, errors.Join(err, m.Rename(bg, dir, "old", sub, "old", 0)))
		m.write(t, m.create(t, sub, "new", meta.TypeFile|0o640), 0, "new")
		p = p.replaceOffline(t, w)
		p.endMount(t, w)
		p.wantSaved(t, w, map[string]string{"top/dir/sub": "40750 0 ", "top/dir/sub/new": "100640 0 new",
			"top/dir/linked": "100640 0 \x00\x00\x00\x00\x00\x00", "missing.txt": "100600 0 top/dir/linked: only what " +
				"was written is here: others have removed the file with its old bytes\n"})
	})(t)
}
