package fs

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/seal"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// addMember lets a new machine in.
func addMember(t *testing.T, v *Volume, cfg Config, label string) Config {
	t.Helper()
	id, err := keys.NewIdentity()
	must(t, err)
	id.Volume = v.ID()
	must(t, v.AddSlot(bg, label, id.Recipient(), id.MemberKey()))
	cfg.Keys = id
	return cfg
}

// storeFile makes a file through one volume and gives its inode.
func storeFile(t *testing.T, v *Volume, name, content string) lcfs.Ino {
	t.Helper()
	a, f, err := v.ops.CreateFile(bg, lcfs.RootIno, name, 0o100644, ops.Caller{}, false)
	must(t, err)
	must(t, v.ops.Write(bg, f, 0, []byte(content)))
	must(t, v.ops.FsyncFile(bg, f))
	v.ops.Release(f.Ino)
	return a.Ino
}

func loadFile(v *Volume, name string) (string, error) {
	a, err := v.ops.Lookup(bg, lcfs.RootIno, name)
	if err != nil {
		return "", err
	}
	f, err := v.ops.Open(bg, a.Ino, false)
	if err != nil {
		return "", err
	}
	defer v.ops.Release(f.Ino)
	b := make([]byte, a.Size)
	n, err := v.ops.Read(bg, f, 0, b)
	return string(b[:n]), err
}

func epochOf(t *testing.T, v *Volume, ino lcfs.Ino) (e uint32) {
	t.Helper()
	must(t, v.db.View(bg, func(tx *metadata.Tx) error {
		n, err := tx.Inode(ino)
		if err == nil {
			e = n.Rec.E
		}
		return err
	}))
	return e
}

// sealedUnder returns the epoch with whose key the content of a file is sealed.
func sealedUnder(t *testing.T, v *Volume, path string) uint32 {
	t.Helper()
	_, rows, err := v.fileLayout(bg, path)
	must(t, err)
	if len(rows) != 1 {
		t.Fatalf("%s is in %d chunks", path, len(rows))
	}
	h, err := seal.ParseHeader(rows[0].Header)
	must(t, err)
	return h.E
}

// TestTakeOut takes a member out while he has the volume mounted. The others go on, with a
// key that he does not have.
func TestTakeOut(t *testing.T) { memnet.Run(t, testTakeOut) }

func testTakeOut(t *testing.T) {
	cfg := newConfig(t)
	owner := openVolume(t, cfg)
	friend := openVolume(t, addMember(t, owner, cfg, "friend"))
	leaver := openVolume(t, addMember(t, owner, cfg, "leaver"))
	old := storeFile(t, leaver, "old", "written before")
	if e := epochOf(t, owner, old); e != 1 {
		t.Fatalf("the volume begins with epoch %d", e)
	}
	for _, v := range []*Volume{owner, friend} { // each has a chunk to which it goes on writing
		storeFile(t, v, "before-"+v.cfg.Keys.Recipient(), "also written before")
	}
	must(t, owner.Rotate(bg, leaver.cfg.Keys.Recipient()))

	for i, v := range []*Volume{owner, friend} {
		name := string(rune('a' + i))
		if _, err := loadFile(v, "old"); err != nil { // by the time it has an answer it has the new key
			t.Fatal(err)
		}
		ino := storeFile(t, v, name, "new "+name)
		if e := epochOf(t, v, ino); e != 2 {
			t.Errorf("mount %d writes under epoch %d", i, e)
		}
		if e := sealedUnder(t, v, name); e != 2 {
			t.Errorf("mount %d seals content under epoch %d", i, e)
		}
	}
	for name, want := range map[string]string{"old": "written before", "a": "new a", "b": "new b"} {
		for i, v := range []*Volume{owner, friend} {
			if got, err := loadFile(v, name); err != nil || got != want {
				t.Errorf("mount %d reads %q from %s, %v", i, got, name, err)
			}
		}
	}
	if _, err := leaver.ring.Keys(0, 2); err == nil {
		t.Error("who was taken out has the new key")
	}
	for end := time.Now().Add(30 * time.Second); ; time.Sleep(50 * time.Millisecond) {
		_, err := loadFile(leaver, "old")
		if lcfs.KindOf(err) == lcfs.Unauthenticated {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("who was taken out gets %v", err)
		}
	}
	if _, err := Open(bg, leaver.cfg); !errors.Is(err, ErrNoSlot) {
		t.Errorf("he opens the volume again: %v", err)
	}
	harness.Await(t, "the end of the old key", func() bool { return hasOneKey(friend) })
	if got, err := loadFile(friend, "old"); err != nil || got != "written before" || epochOf(t, friend, old) != 2 {
		t.Errorf("what was there before is %q, %v", got, err)
	}
	_ = leaver.Close(bg) // what it had is lost, or not
	must(t, friend.Close(bg))
	must(t, owner.Close(bg))
	must(t, openVolume(t, friend.cfg).Close(bg))
}

// TestRekeyedBesideStuck changes the key while another process of a machine, which has been
// stopped, holds the lock on its last keyring. Virtual time would stand still during the flock.
func TestRekeyedBesideStuck(t *testing.T) {
	cfg := newConfig(t)
	owner := openVolume(t, cfg)
	guest := addMember(t, owner, cfg, "friend")
	guest.LastKeyring = filepath.Join(t.TempDir(), "keyring")
	friend := openVolume(t, guest)
	dir, err := os.Open(filepath.Dir(guest.LastKeyring))
	must(t, err)
	must(t, unix.Flock(int(dir.Fd()), unix.LOCK_EX))
	must(t, owner.Rotate(bg))
	storeFile(t, owner, "new", "content")
	read := make(chan error, 1)
	go func() {
		_, err := loadFile(friend, "new")
		read <- err
	}()
	select {
	case err := <-read:
		must(t, err)
	case <-time.After(time.Minute):
		t.Error("the mount hangs")
	}
	must(t, dir.Close())
	must(t, friend.Close(bg))
	if last, err := keys.LastSeen(guest.LastKeyring, owner.ID()); err != nil ||
		last.Serial() != owner.Keyring().Serial() {
		t.Errorf("the new keyring is not kept: %v", err)
	}
	must(t, owner.Close(bg))
}

// TestOlderAtMasters changes the keyring where the masters have an older one than the mount, as
// they come from an old copy of a disk.
func TestOlderAtMasters(t *testing.T) { memnet.Run(t, testOlderAtMasters) }

func testOlderAtMasters(t *testing.T) {
	cfg := newConfig(t)
	v := openVolume(t, cfg)
	ahead := v.Keyring()
	for range 2 {
		var err error
		ahead, err = ahead.Rotate(cfg.Keys)
		must(t, err)
	}
	v.keyring.Store(ahead)
	ctx, cancel := context.WithTimeout(bg, time.Minute)
	defer cancel()
	// The change succeeds if the mount has given the masters its own keyring meanwhile.
	err := v.Rotate(ctx)
	if lcfs.KindOf(err) != lcfs.Conflict && (err != nil || v.Keyring().Serial() <= ahead.Serial()) {
		t.Errorf("it gets %v, and the keyring %d after %d", err, v.Keyring().Serial(), ahead.Serial())
	}
	must(t, v.Close(bg))
}
