package fs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"lcfs/embedded"
	"lcfs/internal/status"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// lockRig is a laptop whose program has a lock.
type lockRig struct {
	*laptop
	files   *Files
	lock    locks.Lock
	dir     string // of the cluster
	cluster atomic.Pointer[embedded.Cluster]
	session uint64 // the laptop's when it was cut off

	holdsWelcome atomic.Bool
	welcomed     chan struct{} // gets a value when a welcome waits, and then lets it go on with another
}

// withLock runs a test with the synced files lock, top and d/f.
func withLock(t *testing.T, test func(*lockRig)) {
	memnet.Run(t, func(t *testing.T) {
		r := &lockRig{laptop: &laptop{T: t, network: memnet.Of(t)}, dir: t.TempDir(), welcomed: make(chan struct{})}
		r.startServers()
		defer func() { must(t, r.cluster.Load().Stop()) }()
		r.formatVolume()
		r.cfg = r.office
		r.cfg.Network, r.cfg.Host = r.network, "laptop"
		began := time.Now()
		r.cfg.Network.Dialer, r.cfg.Clock = r.dialServer, func() time.Duration { return time.Since(began) }
		r.open()
		defer func() { r.setCut(false); _ = r.shutDown() }() // reports the losses that the test has caused
		r.save(map[string]string{"lock": "", "top": "", "d/f": "old"})
		must(t, r.v.Sync(bg))
		r.files = r.v.Files()
		r.takeLock("lock")
		test(r)
	})
}

func (r *lockRig) startServers() {
	log := slog.New(slog.DiscardHandler)
	c, err := embedded.Start(bg, embedded.Config{Dir: r.dir, Replicas: 1, Log: log, Network: r.network})
	must(r, err)
	r.cluster.Store(c)
	r.office.Masters, r.office.Network, r.office.Log = []string{c.Addr()}, c.Network(), log
}

func (r *lockRig) formatVolume() {
	token, err := r.cluster.Load().ClientToken()
	must(r, err)
	r.office.Identity, _, err = r.network.Enrol(bg, token, lcfs.RoleClient, "", "", "")
	must(r, err)
	r.office.Keys, err = keys.NewIdentity()
	must(r, err)
	must(r, Format(bg, r.office, func(*keys.Identity) error { return nil }))
}

// dialServer finds the master even if it has restarted on another port.
func (r *lockRig) dialServer(ctx context.Context, addr string) (net.Conn, error) {
	if addr != r.cfg.Masters[0] {
		return r.dial(ctx, addr)
	}
	conn, err := r.dial(ctx, r.cluster.Load().Addr())
	if err != nil {
		return nil, err
	}
	return &welcomeConn{conn, r}, nil
}

// welcomeConn is the laptop's connection to the master.
type welcomeConn struct {
	net.Conn
	r *lockRig
}

// Read holds the bytes back that arrive once the leader has the laptop's next session.
func (c *welcomeConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	r := c.r
	if r.holdsWelcome.Load() && len(r.readStatus().Mounts) > 0 && r.holdsWelcome.Swap(false) {
		r.welcomed <- struct{}{}
		<-r.welcomed
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.cut {
			return 0, net.ErrClosed
		}
	}
	return n, err
}

func (r *lockRig) readStatus() (c status.Cluster) {
	conn, err := r.office.Network.DialMaster(r.office.Masters[0], r.office.Identity)
	must(r, err)
	defer conn.Close()
	reply, err := wire.NewAdminClient(conn).Status(bg, &wire.StatusRequest{})
	must(r, err)
	must(r, json.Unmarshal(reply.Json, &c))
	return c
}

func (r *lockRig) inoOf(name string) lcfs.Ino { return lcfs.Ino(statOf(r.T, r.root, name).Ino) }

// openFile opens a file until the test ends.
func (r *lockRig) openFile(name string, appends bool) File {
	f, err := r.files.Open(bg, r.inoOf(name), appends)
	must(r, err)
	return f
}

func (r *lockRig) takeLock(name string) {
	r.lock = locks.Lock{Ino: r.inoOf(name), Flock: true, Write: true, Range: lcfs.Range{Len: locks.End}}
	must(r, r.files.Lock(bg, r.lock, false))
}

// inOffice opens the volume on another machine for a while. That ends the session of a laptop that
// is cut off with the lease on the volume.
func (r *lockRig) inOffice(work func(*Volume)) {
	v := openVolume(r, r.office)
	defer func() { must(r, v.Close(bg)) }()
	statOf(r.T, v.Root(bg), "top")
	work(v)
}

func (r *lockRig) cutOff() {
	r.session = r.v.db.Session()
	r.setCut(true)
}

// cutOffAlone cuts the laptop off with the lease on the volume.
func (r *lockRig) cutOffAlone() {
	waitFor(r, r.v, true)
	r.cutOff()
}

// endSession ends the session of a laptop that is cut off. If isWanted, another owner then takes
// the lock, and releases it.
func (r *lockRig) endSession(isWanted bool) {
	r.inOffice(func(v *Volume) {
		if isWanted {
			must(r, errors.Join(v.Files().Lock(bg, r.lock, true), v.Files().Unlock(bg, r.lock)))
		}
	})
}

// reconnect returns when the laptop has heard of the end of its session.
func (r *lockRig) reconnect() {
	r.setCut(false)
	harness.Await(r, "the next session", func() bool { return r.v.db.Session() != r.session })
}

// sleep cuts the laptop off until its session has ended.
func (r *lockRig) sleep(isWanted bool) {
	r.cutOffAlone()
	r.endSession(isWanted)
	r.reconnect()
}

// sleepUntilWelcome is like sleep, for a lock that nobody wants. It returns when the leader has
// given the lock back. The welcome waits until release is called, and is lost if the laptop is then
// cut off.
func (r *lockRig) sleepUntilWelcome() (release func()) {
	r.cutOffAlone()
	r.endSession(false)
	harness.Await(r, "the end of all sessions", func() bool { return len(r.readStatus().Mounts) == 0 })
	r.holdsWelcome.Store(true)
	r.setCut(false)
	<-r.welcomed
	time.Sleep(100 * time.Millisecond)
	if len(r.v.ops.ListDoubtfulLocks()) == 0 {
		r.Error("the welcome has arrived")
	}
	return func() { r.welcomed <- struct{}{}; time.Sleep(100 * time.Millisecond) }
}

// wantRunning checks that the program can change files, and whether it has the lock.
func (r *lockRig) wantRunning(hasLock bool) {
	r.Helper()
	if err := r.root.WriteFile("top", []byte("new"), 0o644); err != nil {
		r.Errorf("the program is stopped: %v", err)
	}
	r.wantLocked(hasLock)
}

func (r *lockRig) wantLocked(want bool) {
	r.Helper()
	r.inOffice(func(v *Volume) {
		if other, err := v.Files().TestLock(bg, r.lock); err != nil || (other != nil) != want {
			r.Errorf("another machine finds the lock %+v, %v; want one: %v", other, err, want)
		}
	})
}

// wantStoppedUntilUnlock checks that the program has lost the lock, and releases it.
func (r *lockRig) wantStoppedUntilUnlock() {
	r.Helper()
	wantError(r.T, r.root.WriteFile("top", []byte("new"), 0o644), syscall.EIO)
	r.wantLocked(false)
	must(r, r.files.Unlock(bg, r.lock))
	r.wantRunning(false)
}

// changesOfFiles each change the file of their name, which has "old".
var changesOfFiles = map[string]struct {
	run   func(context.Context, *Files, File) error
	after string // the content; "" if the name is gone
}{
	"write": {func(ctx context.Context, f *Files, file File) error {
		return cmp.Or(f.Write(ctx, file, 0, []byte("new")), f.FsyncFile(ctx, file))
	}, "new"},
	"append": {func(ctx context.Context, f *Files, file File) error {
		return cmp.Or(f.Write(ctx, file, 0, []byte("er")), f.FsyncFile(ctx, file))
	}, "older"},
	"truncate": {func(ctx context.Context, f *Files, file File) error {
		return errorOfTwo(f.SetAttr(ctx, file.Ino, Change{Size: new(int64(1))}))
	}, "o"},
	"rename": {func(ctx context.Context, f *Files, _ File) error {
		return f.Rename(ctx, lcfs.RootIno, "rename", lcfs.RootIno, "renamed", 0)
	}, ""},
}

// prepareChanges writes the files. start begins all changes, and its result waits for their errors.
func (r *lockRig) prepareChanges() (start func(context.Context, *Files) (await func() map[string]error)) {
	open := map[string]File{}
	for name := range changesOfFiles {
		r.save(map[string]string{name: "old"})
		open[name] = r.openFile(name, name == "append")
	}
	must(r, r.v.Sync(bg))
	return func(ctx context.Context, f *Files) func() map[string]error {
		var running sync.WaitGroup
		var mu sync.Mutex
		results := map[string]error{}
		for name, c := range changesOfFiles {
			running.Go(func() {
				err := c.run(ctx, f, open[name])
				mu.Lock()
				defer mu.Unlock()
				results[name] = err
			})
		}
		return func() map[string]error { running.Wait(); return results }
	}
}

// wantChanges checks that all changes have succeeded, or that all have failed without an effect.
func (r *lockRig) wantChanges(results map[string]error, succeed bool) {
	r.Helper()
	_ = r.v.Sync(bg) // reports lost bytes again
	r.inOffice(func(v *Volume) {
		for name, c := range changesOfFiles {
			want := "old"
			if succeed {
				want = c.after
			}
			got, _ := v.Root(bg).ReadFile(name)
			if (results[name] == nil) != succeed || string(got) != want {
				r.Errorf("%s: %v, and the file has %q; want success: %v, and %q", name, results[name], got, succeed, want)
			}
		}
	})
}

// changeWhileOffline makes changes that begin when the laptop no longer trusts its locks.
func (r *lockRig) changeWhileOffline(isWanted bool) {
	start := r.prepareChanges()
	r.cutOffAlone()
	r.endSession(isWanted)
	await := start(bg, r.files)
	time.Sleep(time.Second)
	r.reconnect()
	r.wantChanges(await(), !isWanted)
}

// changeAfterStall makes changes that were admitted, and then stood still until the next session.
func (r *lockRig) changeAfterStall(isWanted bool) {
	start := r.prepareChanges()
	ctx, err := r.files.gate.admitChange(bg)
	must(r, err)
	r.sleep(isWanted)
	admitted := *r.files
	admitted.gate = &changeGate{}
	r.wantChanges(start(ctx, &admitted)(), !isWanted)
}

// changeInFlight makes changes that go to the masters just after the laptop was cut off.
func (r *lockRig) changeInFlight() {
	var await func() map[string]error
	r.inOffice(func(v *Volume) {
		start := r.prepareChanges()
		f, err := v.Root(bg).Open("top") // so the laptop loses its write lease
		must(r, err)
		defer f.Close()
		r.cutOff()
		await = start(bg, r.files)
		r.endSession(true)
	})
	r.reconnect()
	r.wantChanges(await(), false)
}

func TestLockComesBack(t *testing.T) {
	withLock(t, func(r *lockRig) {
		r.changeWhileOffline(false)
		r.wantRunning(true)
		r.changeAfterStall(false)
		r.wantRunning(true)
	})
}

func TestChangesUnderWayFail(t *testing.T) {
	withLock(t, func(r *lockRig) {
		r.changeWhileOffline(true)
		r.wantStoppedUntilUnlock()
		r.takeLock("lock")
		r.changeAfterStall(true)
		r.wantStoppedUntilUnlock()
		r.takeLock("lock")
		r.changeInFlight()
		r.wantStoppedUntilUnlock()
	})
}

func TestLostLockStopsAllChanges(t *testing.T) {
	withLock(t, func(r *lockRig) {
		r.save(map[string]string{"write": "", "rename": ""})
		must(r, errors.Join(r.root.Mkdir("empty", 0o755), r.root.Chmod("d/f", os.ModeSetuid|0o755), r.v.Sync(bg)))
		file := r.openFile("d/f", false)
		h, err := r.root.OpenFile("d/f", os.O_RDWR, 0)
		must(r, err)
		defer h.Close()
		r.sleep(true)
		before := describeTree(r.T, r.files, lcfs.RootIno, "", map[string]string{})
		for name, err := range r.tryChangesOfFiles(file) {
			if !errors.Is(err, errLockLost) {
				r.Errorf("Files.%s: %v", name, err)
			}
		}
		wantNoChanges(r.T, r.root, "d", syscall.EIO)
		for i, err := range []error{r.root.RenameNoReplace("top", "new"), r.root.CopyAccess("d/f", "top"),
			errorOfTwo(r.root.Create("new")), errorOfTwo(r.root.Open("top")), errorOfTwo(h.Write([]byte("x"))),
			errorOfTwo(h.WriteAt([]byte("x"), 1)), h.Truncate(0), h.Chmod(0), h.Chtimes(time.Now(), time.Now())} {
			if !errors.Is(err, syscall.EIO) {
				r.Errorf("call %d of Root and Handle: %v", i, err)
			}
		}
		checkSameTree(r.T, "the volume", describeTree(r.T, r.files, lcfs.RootIno, "", map[string]string{}), before)
		r.wantStoppedUntilUnlock()
		for name, err := range r.tryChangesOfFiles(file) {
			if err != nil {
				r.Errorf("Files.%s after the unlock: %v", name, err)
			}
		}
	})
}

// tryChangesOfFiles calls each method of Files that changes a file or takes a lock.
func (r *lockRig) tryChangesOfFiles(file File) map[string]error {
	const top = lcfs.RootIno
	f, who := r.files, Caller{}
	return map[string]error{
		"Create":         errorOfTwo(f.Create(bg, top, "dir", meta.TypeDir|0o755, 0, who)),
		"CreateFile":     errorOfThree(f.CreateFile(bg, top, "file", 0o644, who, false)),
		"Tmpfile":        errorOfThree(f.Tmpfile(bg, top, 0o644, who, false)),
		"Symlink":        errorOfTwo(f.Symlink(bg, top, "symlink", "top", who)),
		"Link":           errorOfTwo(f.Link(bg, file.Ino, top, "link")),
		"Unlink":         f.Unlink(bg, top, "write"),
		"Rmdir":          f.Rmdir(bg, top, "empty"),
		"Rename":         f.Rename(bg, top, "rename", top, "renamed", 0),
		"DropPrivileges": errorOfTwo(f.DropPrivileges(bg, file.Ino)),
		"DropCapability": f.DropCapability(bg, file.Ino),
		"SetAttr":        errorOfTwo(f.SetAttr(bg, file.Ino, Change{Mode: new(uint32(0o600))})),
		"SetXattr":       f.SetXattr(bg, file.Ino, "user.name", []byte("value"), 0),
		"SetACL":         f.SetACL(bg, file.Ino, "system.posix_acl_access", accessList(1), false),
		"Write":          f.Write(bg, file, 0, []byte("new")),
		"WriteSome":      errorOfTwo(f.WriteSome(bg, file, 3, []byte("er"))),
		"Allocate":       f.Allocate(bg, file.Ino, 0, lcfs.Range{Len: 100}),
		"Copy":           errorOfTwo(f.Copy(bg, Source{Ino: file.Ino, FID: file.FID}, 0, file, 100, 3)),
		"Lock":           f.Lock(bg, locks.Lock{Ino: file.Ino, Range: lcfs.Range{Len: 1}}, false),
	}
}

func TestLockOutlivesLostWelcome(t *testing.T) {
	withLock(t, func(r *lockRig) {
		loseWelcome := func() {
			release := r.sleepUntilWelcome()
			r.cutOff()
			release()
		}
		loseWelcome()
		r.setCut(false)
		r.wantRunning(true)

		loseWelcome()
		r.endSession(true) // the next session has had the lock, and ends, too
		r.reconnect()
		r.wantStoppedUntilUnlock()
	})
}

func TestUnlockBeforeVerdict(t *testing.T) {
	withLock(t, func(r *lockRig) {
		release := r.sleepUntilWelcome()
		unlocked := make(chan error)
		go func() { unlocked <- r.files.Unlock(bg, r.lock) }()
		time.Sleep(100 * time.Millisecond)
		release()
		must(r, <-unlocked)
		r.wantRunning(false)
	})
}

func TestNewLeaderLosesLock(t *testing.T) {
	withLock(t, func(r *lockRig) {
		r.cutOffAlone()
		r.endSession(false)
		must(r, r.cluster.Load().Stop())
		r.startServers()
		r.reconnect()
		r.wantStoppedUntilUnlock()
	})
}

// TestSessionEndsAgain checks that a lock comes back each time, until it is lost for good.
func TestSessionEndsAgain(t *testing.T) {
	withLock(t, func(r *lockRig) {
		r.sleep(false)
		r.sleep(false)
		r.wantRunning(true)
		r.sleep(true)
		r.sleep(false)
		r.wantStoppedUntilUnlock()
	})
}

// TestLockOfPendingFile checks that no lock comes back without its file. Another machine could lock
// its own file of that name.
func TestLockOfPendingFile(t *testing.T) {
	withLock(t, func(r *lockRig) {
		must(r, r.files.Unlock(bg, r.lock))
		a, err := r.files.Create(bg, lcfs.RootIno, "pending", 0o644, 0, Caller{})
		must(r, err)
		if !r.v.db.IsUnconfirmed(a.Ino) {
			r.Fatal("the masters have confirmed the file")
		}
		r.takeLock("pending")
		r.sleep(false)
		r.wantRunning(true)
		r.inOffice(func(v *Volume) {
			if found, err := v.Files().Lookup(bg, lcfs.RootIno, "pending"); err != nil || found.Ino != a.Ino {
				r.Errorf("the lock on inode %d has come back, and another machine finds %d, %v", a.Ino, found.Ino, err)
			}
		})
	})
}

func TestStatusNamesStoppedProgram(t *testing.T) {
	withLock(t, func(r *lockRig) {
		shows := func(want ...status.Program) bool {
			c := r.readStatus()
			hasHint := slices.ContainsFunc(c.Reasons, func(r status.Reason) bool {
				return r.Health == status.Healthy && r.Remedy == "restart these programs"
			})
			return len(c.Mounts) == 1 && slices.Equal(c.Mounts[0].Stopped, want) && hasHint == (len(want) > 0)
		}
		r.sleep(false)
		time.Sleep(5 * time.Second)
		if !shows() {
			r.Errorf("the lock has come back, and the status is %+v", r.readStatus())
		}
		r.sleep(true)
		harness.Await(r, "the program in the status", func() bool { return shows(status.Program{PID: uint32(os.Getpid())}) })
		must(r, r.files.Unlock(bg, r.lock))
		harness.Await(r, "a status without the program", func() bool { return shows() })
	})
}
