package fs

import (
	"errors"
	"path/filepath"
	"sync"
	"testing"

	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/test/harness/memnet"
)

// TestDeniedVolume has masters say that there is no volume to a machine that has the key of one: it
// makes no other, and keeps the key.
func TestDeniedVolume(t *testing.T) { memnet.Run(t, testDeniedVolume) }

func testDeniedVolume(t *testing.T) {
	cfg := newCluster(t)
	owner, err := keys.NewIdentity()
	must(t, err)
	_, err = keys.Format(owner, keys.DefaultParams())
	must(t, err)
	cfg.Keys.Volume = owner.Volume // as on any machine that has joined
	for _, who := range []*keys.Identity{cfg.Keys, owner} {
		cfg.Keys = who
		_, err = Open(bg, cfg)
		if lcfs.KindOf(err) != lcfs.NotFound {
			t.Errorf("open: %v", err)
		}
		err := Format(bg, cfg, func(*keys.Identity) error {
			t.Error("the key is written over")
			return nil
		})
		if !errors.Is(err, ErrMade) {
			t.Errorf("format: %v", err)
		}
	}
}

// TestFormatAgain interrupts the making of a volume wherever it saves the key, and repeats it
// with what was saved last.
func TestFormatAgain(t *testing.T) { memnet.Run(t, testFormatAgain) }

func testFormatAgain(t *testing.T) {
	cfg := newCluster(t)
	path := filepath.Join(t.TempDir(), "volume.key")
	for saves := range 3 {
		err := Format(bg, cfg, func(k *keys.Identity) error {
			if saves--; saves < 0 {
				return lcfs.NoSpace
			}
			return k.Save(path)
		})
		if done := saves >= 0; done != (err == nil) {
			t.Fatalf("%v, with %d saves left", err, saves)
		}
		if saves < 0 && err != nil {
			_, err := Open(bg, cfg)
			if lcfs.KindOf(err) != lcfs.NotFound {
				t.Errorf("half made, it opens with %v", err)
			}
		}
		if k, err := keys.LoadIdentity(path); err == nil {
			cfg.Keys = k
		}
	}
	must(t, openVolume(t, cfg).Close(bg))
}

// TestOldKeyring shows a keyring to a machine that has seen a later one, through another of its
// mounts.
func TestOldKeyring(t *testing.T) { memnet.Run(t, testOldKeyring) }

func testOldKeyring(t *testing.T) {
	cfg := newConfig(t)
	cfg.LastKeyring = filepath.Join(t.TempDir(), "keyring")
	first, second := openVolume(t, cfg), openVolume(t, cfg)
	for _, v := range []*Volume{first, second} { // each adds to what the other has made
		friend, err := keys.NewIdentity()
		must(t, err)
		must(t, v.AddSlot(bg, "friend", friend.Recipient(), friend.MemberKey()))
	}
	must(t, first.Close(bg))
	must(t, second.Close(bg))
	v := openVolume(t, cfg)
	if n := len(v.Keyring().Slots()); n != 3 {
		t.Errorf("%d slots", n)
	}
	must(t, v.Close(bg))
	friend, err := keys.NewIdentity()
	must(t, err)
	later, err := v.Keyring().AddSlot(cfg.Keys, "friend", friend.Recipient(), friend.MemberKey())
	must(t, err)
	must(t, later.Keep(cfg.LastKeyring))
	must(t, v.Keyring().Keep(cfg.LastKeyring)) // as by a mount that is slower
	reader := cfg
	reader.ReadOnly = true
	if _, err := Open(bg, reader); !errors.Is(err, ErrOldKeyring) {
		t.Errorf("open: %v", err)
	}
	v = openVolume(t, cfg) // gives the masters the later keyring
	must(t, v.Close(bg))
	if v = openVolume(t, reader); len(v.Keyring().Slots()) != 4 {
		t.Errorf("%d slots", len(v.Keyring().Slots()))
	}
	must(t, v.Close(bg))
}

// TestForgottenKeyChange has masters whose keyring and rows are from before a change of the key,
// which this machine has seen to its end.
func TestForgottenKeyChange(t *testing.T) { memnet.Run(t, testForgottenKeyChange) }

func testForgottenKeyChange(t *testing.T) {
	cfg := newConfig(t)
	v := openVolume(t, cfg)
	guest := addMember(t, v, cfg, "guest")
	storeFile(t, v, "old", "written before")
	must(t, v.Close(bg))
	remember := func(gone ...uint64) string {
		k, err := v.Keyring().Rotate(cfg.Keys, gone...)
		must(t, err)
		k, err = k.RetireEpochs(cfg.Keys, 2)
		must(t, err)
		path := filepath.Join(t.TempDir(), "keyring")
		must(t, k.Keep(path))
		return path
	}
	cfg.LastKeyring = remember(v.Keyring().Slots()[1].ID)
	if _, err := Open(bg, cfg); !errors.Is(err, ErrOldKeyring) {
		t.Errorf("with rows that a removed member can forge: %v", err)
	}

	cfg.LastKeyring = remember()
	guest.LastKeyring = cfg.LastKeyring
	if _, err := Open(bg, guest); !errors.Is(err, ErrOldKeyring) {
		t.Errorf("without the root key: %v", err)
	}
	owner, friend := openVolume(t, cfg), openVolume(t, guest)
	if got, err := loadFile(friend, "old"); err != nil || got != "written before" {
		t.Errorf("%q, %v", got, err)
	}
	if e := epochOf(t, friend, storeFile(t, friend, "new", "written after")); e != 2 {
		t.Errorf("new rows have epoch %d", e)
	}
	addMember(t, owner, cfg, "next") // the masters take further changes
	must(t, errors.Join(friend.Close(bg), owner.Close(bg)))
}

// TestAddSlots lets several machines in, one after another through the same mount, and at once
// through two.
func TestAddSlots(t *testing.T) { memnet.Run(t, testAddSlots) }

func testAddSlots(t *testing.T) {
	cfg := newConfig(t)
	mounts := []*Volume{openVolume(t, cfg), openVolume(t, cfg)}
	var all []*keys.Identity
	var adding sync.WaitGroup
	for i := range 4 {
		id, err := keys.NewIdentity()
		must(t, err)
		id.Volume = mounts[0].ID()
		all = append(all, id)
		if i == 2 {
			adding.Wait()
		}
		adding.Go(func() {
			if err := mounts[i%2].AddSlot(bg, "machine", id.Recipient(), id.MemberKey()); err != nil {
				t.Error(err)
			}
		})
	}
	adding.Wait()
	for _, v := range mounts {
		must(t, v.Close(bg))
	}
	for _, id := range all {
		cfg.Keys = id
		must(t, openVolume(t, cfg).Close(bg))
	}
}
