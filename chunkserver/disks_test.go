package chunkserver

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
	"lcfs/test/harness/memnet"
)

// twoDisks is a server with two disks, and its leader.
type twoDisks struct {
	*testing.T
	cfg    Config
	a, b   string
	ca     *pki.CA
	leader *fakeMaster
}

func newTwoDisks(t *testing.T) *twoDisks {
	ca, err := pki.NewCA(lcfs.NewClusterID())
	check(t, err)
	leader, addr := startMaster(t, ca)
	r := &twoDisks{T: t, cfg: newConfig(t), a: t.TempDir(), b: t.TempDir(), ca: ca, leader: leader}
	r.cfg.Disks = []string{r.a, r.b}
	check(t, Setup(r.cfg, r.newIdentity("cs-1"), []string{addr}))
	return r
}

func (r *twoDisks) newIdentity(name string) *pki.Identity {
	id, err := r.ca.NewIdentity(lcfs.RoleChunkserver, name, time.Now())
	check(r, err)
	return id
}

// runOnce runs the server until it has greeted the leader. It returns the greeting and its delay.
func (r *twoDisks) runOnce(disks ...string) (*wire.Attach, time.Duration) {
	r.Helper()
	r.cfg.Disks = disks
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	began, ended := time.Now(), make(chan error, 1)
	go func() { ended <- Run(ctx, r.cfg, nil) }()
	select {
	case err := <-ended:
		r.Fatal("the server has ended: ", err)
		return nil, 0
	case stream := <-r.leader.streams:
		hello, waited := stream.nextReport(r.T).GetAttach(), time.Since(began)
		cancel()
		check(r, <-ended)
		return hello, waited
	}
}

// TestLayoutOfOneDisk: a server of 0.5 has its identity on one disk. After a start, in any order,
// each disk is enough.
func TestLayoutOfOneDisk(t *testing.T) { memnet.Run(t, testLayoutOfOneDisk) }

func testLayoutOfOneDisk(t *testing.T) {
	r := newTwoDisks(t)
	check(t, errors.Join(os.Remove(filepath.Join(r.b, pki.IdentityFile)), os.Remove(filepath.Join(r.b, mastersFile))))
	for _, disks := range [][]string{{r.b, r.a}, {r.b}, {r.a}} {
		if hello, waited := r.runOnce(disks...); len(hello.Usage.Sick) > 0 || waited > time.Second {
			t.Errorf("%q: sick disks %v, after %v", disks, hello.Usage.Sick, waited)
		}
	}
}

// TestNewestCertificate: a disk that was away has an expired certificate, and gets the new one.
func TestNewestCertificate(t *testing.T) { memnet.Run(t, testNewestCertificate) }

func testNewestCertificate(t *testing.T) {
	r := newTwoDisks(t)
	expired, err := r.ca.NewIdentity(lcfs.RoleChunkserver, "cs-1", time.Now().AddDate(-5, 0, 0))
	check(t, err)
	check(t, expired.Save(r.a))
	if r.runOnce(r.a, r.b); Ended(r.a) {
		t.Error("the disk has kept its expired certificate")
	}
}

// TestLateDisk: a server waits for a missing disk, but not for ever, and leaves its directory
// alone.
func TestLateDisk(t *testing.T) { memnet.Run(t, testLateDisk) }

func testLateDisk(t *testing.T) {
	r := newTwoDisks(t)
	away := r.a + "-away"
	check(t, errors.Join(os.Rename(r.a, away), os.Mkdir(r.a, 0o700)))
	hello, waited := r.runOnce(r.a, r.b)
	if sick := hello.Usage.Sick; len(sick) != 1 || sick[0].Dir != r.a || !sick[0].Missing {
		t.Errorf("the sick disks are %v", sick)
	}
	if waited.Round(time.Minute) != 2*time.Minute {
		t.Errorf("the server has waited for %v", waited)
	}
	check(t, os.Remove(r.a)) // fails unless it is empty
	time.AfterFunc(time.Minute, func() { _ = os.Rename(away, r.a) })
	if hello, waited = r.runOnce(r.a, r.b); len(hello.Usage.Sick) > 0 || waited.Round(time.Minute) != time.Minute {
		t.Errorf("sick disks %v, after %v", hello.Usage.Sick, waited)
	}
}

// TestDamagedTopFile damages each file at the top of a disk. That costs at most the disk.
func TestDamagedTopFile(t *testing.T) {
	for name, sick := range map[string]int{"VERSION": 1, "id": 1, pki.IdentityFile: 0, mastersFile: 0, "fence": 0,
		"position": 0, mountsFile: 0} {
		t.Run(name, func(t *testing.T) {
			memnet.Run(t, func(t *testing.T) {
				r := newTwoDisks(t)
				r.runOnce(r.a, r.b)
				check(t, os.WriteFile(filepath.Join(r.a, name), []byte("rot\x00"), 0o600))
				if hello, waited := r.runOnce(r.a, r.b); len(hello.Usage.Sick) != sick || waited > time.Minute {
					t.Errorf("sick disks %v, after %v", hello.Usage.Sick, waited)
				}
			})
		})
	}
}

// TestDiskOfAnotherServer: the start fails, and changes nothing on that disk.
func TestDiskOfAnotherServer(t *testing.T) { memnet.Run(t, testDiskOfAnotherServer) }

func testDiskOfAnotherServer(t *testing.T) {
	r, other := newTwoDisks(t), newConfig(t)
	check(t, Setup(other, r.newIdentity("cs-2"), nil))
	r.cfg.Disks = append(r.cfg.Disks, other.Disks...)
	for _, err := range []error{Run(t.Context(), r.cfg, nil), RefuseMixedDisks(r.cfg.Disks)} {
		if lcfs.KindOf(err) != lcfs.Exist {
			t.Errorf("got %v", err)
		}
	}
	if id, err := pki.Load(other.Disks[0]); err != nil || id.ID != "cs-2" {
		t.Errorf("the other server's identity is %v, %v", id, err)
	}
}

func mountEmptyDisk(t *testing.T, dir string) string {
	check(t, os.MkdirAll(dir, 0o700))
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=1m"); err != nil {
		if os.Getenv("CI") != "" {
			t.Fatal("cannot mount a disk: ", err)
		}
		t.Skip("cannot mount a disk: ", err)
	}
	t.Cleanup(func() { check(t, unix.Unmount(dir, 0)) })
	return dir
}

// TestIsNewDisk: an empty directory is a new disk, unless it may be a bare mount point.
func TestIsNewDisk(t *testing.T) {
	top := t.TempDir()
	bays, fresh, listed := mountEmptyDisk(t, top+"/bays"), mountEmptyDisk(t, top+"/fresh"), mountEmptyDisk(t, top+"/listed")
	present, empty := mountEmptyDisk(t, bays+"/one"), mountEmptyDisk(t, bays+"/two")
	check(t, errors.Join(os.Mkdir(fresh+"/folder", 0o700), os.MkdirAll(fresh+"/used/files", 0o700),
		os.Symlink(empty, top+"/link")))
	check(t, os.Mkdir(present+"/lcfs", 0o700))
	dataset := fresh + "/dataset" // a filesystem that was mounted at the last start
	check(t, errors.Join(os.Mkdir(dataset, 0o700), unix.Mount("tmpfs", dataset, "tmpfs", 0, "size=1m")))
	note := formatMountPoints([]string{dataset}, nil)
	check(t, errors.Join(unix.Unmount(dataset, 0), os.WriteFile(present+"/lcfs/"+mountsFile, note, 0o600)))
	for dir, want := range map[string]bool{
		empty: true, top + "/link": true, fresh + "/folder": true, fresh + "/not/made": true,
		fresh + "/used":    false,
		top + "/system":    false,
		bays + "/three":    false, // beside another disk's mount point
		present + "/other": false,
		listed + "/lcfs":   false,
		fresh + "/dataset": false,
	} {
		c := Config{Disks: []string{present + "/lcfs", dir}, CheckMounted: func(dir string) error {
			if filepath.Dir(dir) == listed {
				return errors.New("not mounted")
			}
			return nil
		}}
		if got := c.IsNewDisk(dir); got != want {
			t.Errorf("%s is a new disk: %v", dir, got)
		}
	}
}
