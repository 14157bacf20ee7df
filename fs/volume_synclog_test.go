package fs

import (
	"bytes"
	"context"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/embedded"
	"lcfs/fs/internal/ops"
	"lcfs/internal/synclog"
	"lcfs/master"
	"lcfs/pkg/disktest"
	"lcfs/pkg/fault"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/test/harness/memnet"
)

// localVolume is a volume with its own cluster and a sync log.
type localVolume struct {
	*testing.T
	dir     string
	cluster *embedded.Cluster
	cfg     Config
	v       *Volume // nil after a crash
	root    *Root
}

// withLocalVolume runs a test with an open volume whose sync log takes entries.
func withLocalVolume(t *testing.T, test func(*localVolume)) {
	memnet.Run(t, func(t *testing.T) {
		l := &localVolume{T: t, dir: t.TempDir(), cfg: Config{Fault: &fault.Set{}}}
		l.startCluster()
		defer func() {
			l.crash()
			must(t, l.cluster.Stop())
		}()
		token, err := l.cluster.ClientToken()
		must(t, err)
		l.cfg.Identity, _, err = memnet.Of(t).Enrol(bg, token, lcfs.RoleClient, "", "", "")
		must(t, err)
		l.cfg.Keys, err = keys.NewIdentity()
		must(t, err)
		must(t, Format(bg, l.cfg, func(*keys.Identity) error { return nil }))
		l.open()
		test(l)
	})
}

func (l *localVolume) startCluster() {
	var err error
	l.cluster, err = embedded.Start(bg, embedded.Config{Dir: l.dir, Replicas: 1, Log: slog.New(slog.DiscardHandler),
		Network: memnet.Of(l.T)})
	must(l, err)
	l.cfg.Masters, l.cfg.Network, l.cfg.SyncLog = []string{l.cluster.Addr()}, l.cluster.Network(), l.cluster.SyncLog()
}

// open opens the volume, and has it create the log's file.
func (l *localVolume) open() {
	l.Helper()
	l.v = openVolume(l, l.cfg)
	l.root = l.v.Root(bg)
	waitFor(l, l.v, true)
	f := l.create("first", "")
	l.writeAndSync(f, 0, "x")
	must(l, f.Close())
	synctest.Wait()
}

// crash ends the volume without a flush, and restarts its cluster.
func (l *localVolume) crash() {
	if l.v != nil {
		must(l, l.v.shutDown(bg))
		l.v = nil
	}
	must(l, l.cluster.Stop())
	l.startCluster()
}

func (l *localVolume) logPath() string { return filepath.Join(l.dir, "master", synclog.File) }

// create returns a file whose name and content are committed.
func (l *localVolume) create(name, content string) *Handle {
	l.Helper()
	must(l, l.root.WriteFile(name, []byte(content), 0o644))
	must(l, l.v.Sync(bg))
	f, err := l.root.OpenFile(name, os.O_RDWR, 0)
	must(l, err)
	return f
}

func (l *localVolume) write(f *Handle, off int64, text string) {
	l.Helper()
	_, err := f.WriteAt([]byte(text), off)
	must(l, err)
}

func (l *localVolume) writeAndSync(f *Handle, off int64, text string) {
	l.Helper()
	l.write(f, off, text)
	must(l, f.Sync())
}

// logWrite is writeAndSync for bytes that must go to the log alone.
func (l *localVolume) logWrite(f *Handle, off int64, text string) {
	l.Helper()
	l.writeAndSync(f, off, text)
	if !l.v.data.IsLogged(f.file.Ino) || l.v.data.PendingBytes(f.file.Ino) == 0 {
		l.Fatalf("the fsync of %.20q has made a commit", text)
	}
}

func (l *localVolume) wantContent(r *Root, name, want string) {
	l.Helper()
	if got, err := r.ReadFile(name); string(got) != want || err != nil {
		l.Errorf("%s has %.40q (%d bytes), %v; want %.40q (%d)", name, got, len(got), err, want, len(want))
	}
}

// wantAfterCrash compares a file with what it must be after a crash.
func (l *localVolume) wantAfterCrash(name, want string) {
	l.Helper()
	l.crash()
	l.open()
	l.wantContent(l.root, name, want)
}

func TestSyncLogIsReplayed(t *testing.T) {
	withLocalVolume(t, func(l *localVolume) {
		f := l.create("a", "0123456789")
		l.logWrite(f, 2, "secret")
		l.write(f, 12, "end")
		l.logWrite(f, 4, "CR")
		l.write(f, 0, "unsynced")
		ring, err := os.ReadFile(l.logPath())
		if must(l, err); bytes.Contains(ring, []byte("secret")) {
			l.Error("the log has plain text")
		}
		l.wantAfterCrash("a", "01seCRet89\x00\x00end")
		must(l, l.v.Close(bg))
		l.v = nil
		version, err := os.ReadFile(filepath.Join(l.dir, "master", "VERSION"))
		if _, missing := os.Stat(l.logPath()); missing == nil || string(version) != "lcfs master 1\n" {
			l.Errorf("after an orderly end, the log has %v and the directory %q, %v", missing, version, err)
		}
	})
}

// TestReplayKeepsLaterChanges changes a logged file in each way that needs no entry.
func TestReplayKeepsLaterChanges(t *testing.T) {
	large := strings.Repeat("L", 300<<10)
	for name, c := range map[string]struct {
		change func(*localVolume, *Handle)
		want   string
	}{
		"truncate": {func(l *localVolume, f *Handle) { must(l, f.Truncate(0)) }, ""},
		"punch": {func(l *localVolume, f *Handle) {
			must(l, l.v.ops.Allocate(bg, f.file.Ino, ops.AllocatePunchHole|ops.AllocateKeepSize, lcfs.Range{Len: 2}))
		}, "\x00\x00d"},
		"copy": {func(l *localVolume, f *Handle) {
			from, err := l.root.OpenFile("source", os.O_RDONLY, 0)
			must(l, err)
			_, err = l.v.ops.Copy(bg, ops.Source{Ino: from.file.Ino, FID: from.file.FID}, 0, f.file, 0, 3)
			must(l, err)
		}, "NEW"},
		"large write": {func(l *localVolume, f *Handle) { l.write(f, 0, large) }, large},
		"mapped page": {func(l *localVolume, f *Handle) {
			must(l, l.v.ops.WriteMapped(bg, f.file, 0, []byte("NEW")))
		}, "NEW"},
		"background flush": {func(l *localVolume, f *Handle) {
			time.Sleep(time.Second)
			l.write(f, 0, "NEW")
			l.v.data.FlushSoon(f.file.Ino)
			time.Sleep(100 * time.Millisecond)
		}, "NEW"},
		"checkpoint": {func(l *localVolume, f *Handle) {
			time.Sleep(10 * time.Second)
			l.write(f, 0, "NEW")
			must(l, l.v.Sync(bg))
		}, "NEW"},
		"replace": {func(l *localVolume, _ *Handle) { must(l, l.root.Rename("source", "a")) }, "NEW"},
	} {
		t.Run(name, func(t *testing.T) {
			withLocalVolume(t, func(l *localVolume) {
				must(l, l.create("source", "NEW").Close())
				f := l.create("a", "")
				l.logWrite(f, 0, "old")
				c.change(l, f)
				must(l, f.Sync())
				l.wantAfterCrash("a", c.want)
			})
		})
	}
}

func TestCheckpointKeepsBytes(t *testing.T) {
	withLocalVolume(t, func(l *localVolume) {
		l.logWrite(l.create("a", ""), 0, "bytes")
		if must(l, l.v.data.Checkpoint(bg)); l.cfg.SyncLog.HasRecords() {
			l.Error("records count after a checkpoint")
		}
		l.wantAfterCrash("a", "bytes")
	})
}

// TestJournalsKeepUsingSyncLog removes more logged files than the log may have at once, as a
// database does with its journals. Their logged bytes need no commit.
func TestJournalsKeepUsingSyncLog(t *testing.T) {
	withLocalVolume(t, func(l *localVolume) {
		for range 300 {
			journal, err := l.root.OpenFile("journal", os.O_RDWR|os.O_CREATE, 0o644)
			must(l, err)
			must(l, l.v.db.FlushJournal(bg))
			before := l.cfg.Fault.Hits("synclog.written")
			l.writeAndSync(journal, 0, "page")
			if l.cfg.Fault.Hits("synclog.written") == before {
				l.Fatal("an fsync has made a commit")
			}
			must(l, journal.Close())
			must(l, l.root.Remove("journal"))
			synctest.Wait()
		}
		before := l.cfg.Fault.Hits("chunkio.commit")
		must(l, l.v.data.Checkpoint(bg))
		if l.cfg.Fault.Hits("chunkio.commit") > before {
			l.Error("the checkpoint has committed bytes of removed files")
		}
	})
}

func TestReplayKeepsLaterMtime(t *testing.T) {
	withLocalVolume(t, func(l *localVolume) {
		f, then := l.create("a", ""), time.Unix(1e9, 0)
		l.logWrite(f, 0, "bytes")
		must(l, l.root.Chtimes("a", then, then))
		must(l, f.Sync())
		l.wantAfterCrash("a", "bytes")
		if info, err := l.root.Stat("a"); err != nil || !info.ModTime().Equal(then) {
			l.Errorf("got %v, %v, want the time %v", info, err, then)
		}
	})
}

// TestFsyncDuringFlushMakesNoEntry: such an entry would outlast the flush, and undo the change that
// follows it.
func TestFsyncDuringFlushMakesNoEntry(t *testing.T) {
	withLocalVolume(t, func(l *localVolume) {
		f := l.create("a", "")
		l.logWrite(f, 0, "old")
		l.write(f, 0, "OLD")
		reached, release := l.cfg.Fault.Block("chunkio.commit", l.cfg.Fault.Hits("chunkio.commit")+1)
		done := make(chan error, 2)
		go func() {
			done <- l.v.ops.Allocate(bg, f.file.Ino, ops.AllocatePunchHole|ops.AllocateKeepSize, lcfs.Range{Len: 3})
		}()
		<-reached
		go func() { done <- f.Sync() }()
		synctest.Wait()
		release()
		must(l, <-done)
		must(l, <-done)
		must(l, f.Sync())
		l.wantAfterCrash("a", "\x00\x00\x00")
	})
}

// TestSnapshotHasLoggedBytes has a database log a page and remove its journal, during the flush
// that precedes a snapshot.
func TestSnapshotHasLoggedBytes(t *testing.T) {
	withLocalVolume(t, func(l *localVolume) {
		db, other := l.create("db", "old"), l.create("other", "")
		must(l, l.create("journal", "").Close())
		l.logWrite(other, 0, "makes the flush wait")
		reached, release := l.cfg.Fault.Block("synclog.committed", l.cfg.Fault.Hits("synclog.committed")+1)
		taken := make(chan string)
		go func() {
			dir, _ := l.v.TakeTemporarySnapshot(bg, "test") // the comparison shows a failure
			taken <- dir + "/"
		}()
		<-reached
		l.logWrite(db, 0, "NEW")
		must(l, l.root.Remove("journal"))
		release()
		l.wantContent(l.root, <-taken+"db", "NEW")
	})
}

func TestSecondMountEndsSyncLog(t *testing.T) {
	withLocalVolume(t, func(l *localVolume) {
		f := l.create("a", "")
		l.logWrite(f, 0, "one")
		second := openVolume(l, l.cfg)
		if l.v.data.IsLogged(f.file.Ino) {
			l.Error("the log has records beside another session")
		}
		time.Sleep(time.Minute)
		l.writeAndSync(f, 0, "two")
		if l.v.data.PendingBytes(f.file.Ino) > 0 || l.v.data.MayLog() {
			l.Error("an fsync beside another session has made no commit")
		}
		must(l, second.Root(bg).WriteFile("a", []byte("theirs"), 0))
		must(l, second.Close(bg))
		waitFor(l, l.v, true)
		l.logWrite(f, 0, "T")
		l.wantAfterCrash("a", "Theirs")
	})
}

// TestEachOpenerReplaysOrRefuses opens a crashed volume in all ways.
func TestEachOpenerReplaysOrRefuses(t *testing.T) {
	withLocalVolume(t, func(l *localVolume) {
		l.logWrite(l.create("a", ""), 0, "synced")
		l.crash()
		wantRemedy := func(who string, err error) {
			l.Helper()
			if err == nil || !strings.Contains(err.Error(), "left synced writes") {
				l.Errorf("%s: %v", who, err)
			}
		}
		outside := l.cfg
		outside.SyncLog, outside.LookFor = nil, 5*time.Second
		_, err := Open(bg, outside)
		wantRemedy("a mount of another process", err)
		must(l, l.cluster.Stop())
		c := master.Default()
		c.Dir, c.Network = filepath.Join(l.dir, "master"), memnet.Of(l.T)
		ctx, cancel := context.WithTimeout(bg, time.Minute)
		defer cancel()
		wantRemedy("a master by itself", master.Run(ctx, c, nil))
		wantRemedy("the check of 'cluster create'", master.CheckSyncLog(c.Dir))
		if version, _ := os.ReadFile(filepath.Join(c.Dir, "VERSION")); !bytes.HasPrefix(version, []byte("lcfs master 2")) {
			l.Errorf("lcfs 0.5 would open the version %q", version)
		}
		l.startCluster()
		reader := l.cfg
		reader.ReadOnly = true
		l.v = openVolume(l, reader)
		l.wantContent(l.v.Root(bg), "a", "synced")
	})
}

func TestDamagedSyncLog(t *testing.T) {
	withLocalVolume(t, func(l *localVolume) {
		f := l.create("a", "......")
		for i, text := range []string{"11", "22", "33"} {
			l.logWrite(f, int64(2*i), text)
		}
		l.crash()
		ring, err := os.ReadFile(l.logPath())
		must(l, err)
		end := bytes.Index(ring, ring[len(ring)-512:]) // the first blank sector
		ring[end-2*8192+200] ^= 1                      // in the second record
		must(l, os.WriteFile(l.logPath(), ring, 0o600))
		l.crash()
		if _, err := Open(bg, l.cfg); lcfs.KindOf(err) != lcfs.Corrupt {
			l.Fatalf("got %v", err)
		}
		accept := filepath.Join(l.dir, "master", synclog.AcceptFile)
		must(l, os.WriteFile(accept, nil, 0o600))
		l.open()
		l.wantContent(l.root, "a", "11..33")
		if _, err := os.Stat(accept); err == nil {
			l.Error("later damage would be accepted, too")
		}
	})
}

// TestLoggedBytesOutliveSession also loses the removal of a logged file.
func TestLoggedBytesOutliveSession(t *testing.T) {
	withLocalVolume(t, func(l *localVolume) {
		a, b := l.create("a", ""), l.create("b", "")
		l.logWrite(a, 0, "kept")
		l.logWrite(b, 0, "back")
		must(l, b.Close())
		must(l, l.root.Remove("b"))
		l.v.guardStoresOfSession()()
		l.v.Ended(lcfs.Fenced, func() {})
		time.Sleep(time.Minute)
		l.wantAfterCrash("a", "kept")
		l.wantContent(l.root, "b", "back")
	})
}

// TestLoggedBytesWaitForRoom replays the log on a full disk, where only a removal ends the wait.
func TestLoggedBytesWaitForRoom(t *testing.T) {
	small := disktest.Image(t, "ext4", 400<<20)
	withLocalVolume(t, func(l *localVolume) {
		l.cfg.UnsentDir = filepath.Join(l.TempDir(), "unsent")
		l.logWrite(l.create("a", ""), 0, "synced")
		l.crash()
		must(l, l.cluster.Stop())
		disktest.Run(l.T, "cp", "-a", l.dir+"/.", small+"/data")
		must(l, os.WriteFile(small+"/for the master", make([]byte, lcfs.DiskSpare/2), 0o600))
		disktest.Fill(l.T, small)
		must(l, os.Remove(small+"/for the master"))
		l.dir = small + "/data"
		for range 2 {
			l.crash()
			l.v = openVolume(l, l.cfg)
			l.wantContent(l.v.Root(bg), "a", "synced")
		}
		if waiting := l.v.FlushUnlessFull(bg); len(waiting) > 0 || !l.cfg.SyncLog.HasRecords() {
			l.Errorf("%q count as unsent, or the commit has found room", waiting)
		}
		if _, err := l.v.TakeTemporarySnapshot(bg, "test"); lcfs.KindOf(err) != lcfs.NoSpace {
			l.Errorf("a snapshot without the synced bytes: %v", err)
		}
		must(l, l.v.Root(bg).Remove("a"))
		if time.Sleep(time.Minute); l.cfg.SyncLog.HasRecords() {
			l.Error("the records of a removed file still count")
		}
	})
}

// TestSyncLogModel compares random synced changes with a copy in memory, across crashes.
func TestSyncLogModel(t *testing.T) {
	t.Log("seed", *seed)
	withLocalVolume(t, func(l *localVolume) {
		rnd, names := rand.New(rand.NewPCG(*seed, 0)), []string{"a", "b", "c"}
		model, replays := map[string][]byte{}, 0
		for step := range 4 * *steps {
			name := names[rnd.IntN(len(names))]
			f, err := l.root.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o644)
			must(l, err)
			model[name] = l.changeAtRandom(rnd, f, model[name], byte(step))
			must(l, f.Sync())
			must(l, f.Close())
			if rnd.IntN(*steps) > 0 && step != 4**steps-1 {
				continue
			}
			if l.v.data.IsLogged(f.file.Ino) {
				replays++
			}
			l.crash()
			l.open()
			for name, want := range model {
				l.wantContent(l.root, name, string(want))
			}
		}
		l.Log(replays, "crashes have left records")
	})
}

func (l *localVolume) changeAtRandom(rnd *rand.Rand, f *Handle, model []byte, fill byte) []byte {
	resize := func(size int) {
		model = append(model[:min(size, len(model))], make([]byte, max(0, size-len(model)))...)
	}
	switch n := rnd.IntN(200); n {
	case 0:
		resize(rnd.IntN(1 << 20))
		must(l, f.Truncate(int64(len(model))))
	case 1, 2:
		time.Sleep(time.Duration(rnd.IntN(3000)) * time.Millisecond)
	default:
		for range 1 + n%3 {
			off, b := rnd.IntN(1<<20), bytes.Repeat([]byte{fill}, 1+rnd.IntN(1<<rnd.IntN(18)))
			resize(max(len(model), off+len(b)))
			copy(model[off:], b)
			l.write(f, int64(off), string(b))
		}
	}
	return model
}
