package fs

import (
	"bytes"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"lcfs/internal/handover"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

// A currentKeyring holds the newest keyring that this mount trusts, and the keys that this machine
// has unlocked from it. The masters send keyrings. A keyring replaces the current one only if the
// volume's root key has signed it and it does not take this machine back (keys.Seen).
type currentKeyring struct {
	id       *keys.Identity // unlocks the keyring
	lastSeen string         // file for the last keyring that this machine has seen; "" = none
	readOnly bool           // the mount offers the masters no keyring
	log      *slog.Logger
	memory   *handover.Memory
	keyring  atomic.Pointer[keys.Keyring] // nil until unlock has succeeded
	ring     *keys.Ring                   // always holds the keys of keyring
	rekeyed  chan struct{}                // signals that keyring was replaced
	old      atomic.Pointer[oldKeyring]   // nil unless the masters' keyring is too old
	wentBack chan struct{}                // signals that old has an offer

	renewing wait.Mutex      // held while the keyring is replaced; guards the fields below
	seen     keys.Seen       // its last keyring is the current one, once there is one
	shown    []byte          // the last keyring that the masters sent
	newKey   func()          // called when data has to be sealed with another key
	record   handover.Record // of keyring, for the next process

	keeping sync.WaitGroup // goroutines that write a keyring to lastSeen
}

// Keyring returns the current keyring, which lists the members that may open the volume.
func (c *currentKeyring) Keyring() *keys.Keyring { return c.keyring.Load() }

// Rekeyed receives the masters' keyring from the session: at the start, and after each change. If
// the keyring is valid, the mount seals all later writes with its newest key.
func (c *currentKeyring) Rekeyed(b []byte) {
	c.renewing.Lock()
	defer c.renewing.Unlock()
	if bytes.Equal(b, c.shown) {
		return
	}
	c.shown = b
	if c.Keyring() == nil {
		return // unlock reads c.shown later
	}
	k, err := c.chooseKeyring(b)
	if err == nil {
		err = c.installKeyring(k)
	}
	if err != nil {
		// Logging is enough: a removed member also gets an error from the masters, and hostile
		// masters must have no effect here.
		c.log.Error("the new keyring is not taken", "err", err)
	}
}

// installOwnKeyring takes a keyring that the masters have accepted from this mount, unless a later
// one has arrived meanwhile.
func (c *currentKeyring) installOwnKeyring(k *keys.Keyring) error {
	c.renewing.Lock()
	defer c.renewing.Unlock()
	if c.seen.Admits(k) != nil || bytes.Equal(k.Bytes(), c.Keyring().Bytes()) {
		return nil
	}
	return c.installKeyring(k)
}

// installKeyring replaces the current keyring. renewing is held.
func (c *currentKeyring) installKeyring(k *keys.Keyring) error {
	// in the background: the disk may be slow, and the session waits for Rekeyed
	c.keeping.Go(func() { c.saveLastSeen(k) })
	ring, err := k.Unlock(c.id)
	if err != nil {
		return err
	}
	c.record.Replace(c.recordKeyring(k))
	before := c.ring.Write(0)
	c.ring.Renew(ring)
	c.keyring.Store(k)
	c.seen = c.seen.With(k)
	if c.ring.Write(0) != before {
		c.newKey()
	}
	wait.Wake(c.rekeyed)
	return nil
}

// recordKeyring leaves a keyring for the next process, which must be able to read it.
func (c *currentKeyring) recordKeyring(k *keys.Keyring) handover.Record {
	if c.memory != nil && k.HasUsedCompression() {
		c.memory.Require(handover.CompressionLayout)
	}
	return c.memory.Put(handover.Keyring, k.Bytes())
}

// chooseKeyring verifies the masters' keyring, and returns the keyring to trust. If the masters'
// keyring is too old, that is the one which this mount will offer them, or the error has
// ErrOldKeyring. renewing is held.
func (c *currentKeyring) chooseKeyring(b []byte) (*keys.Keyring, error) {
	k, err := keys.ParseKeyring(b)
	if err == nil {
		err = k.Verify(c.id.Volume, 0, 0)
	}
	if err != nil {
		return nil, err
	}
	refused := c.seen.Admits(k)
	if refused == nil {
		c.old.Store(nil)
		return k, nil
	}
	offer, err := c.seen.Last.InPlaceOf(k, c.id)
	if c.readOnly {
		offer, err = nil, errReadOnlyKeyring
	}
	c.old.Store(&oldKeyring{serial: k.Serial(), offer: offer})
	if err != nil {
		return nil, errors.Join(ErrOldKeyring, refused, err)
	}
	c.log.Warn("the masters have an older keyring than this machine, and get the newer one", "err", refused)
	wait.Wake(c.wentBack)
	return offer, nil
}

// unlock opens the volume with the last keyring that the masters sent. join puts the keys to use
// and returns the callback newKey. The keyring cannot be replaced while join runs.
func (c *currentKeyring) unlock(join func(*keys.Keyring, *keys.Ring) (newKey func())) error {
	c.renewing.Lock()
	defer c.renewing.Unlock()
	k, ring, err := c.verifyAndUnlock(c.shown)
	if err != nil {
		return err
	}
	c.record = c.recordKeyring(k)
	c.activateKeys(k, ring, join)
	return nil
}

// inheritKeyring is like unlock, with the keyring that the previous process trusted. Another mount
// may have seen a newer one since; the masters send that with their welcome.
func (c *currentKeyring) inheritKeyring(join func(*keys.Keyring, *keys.Ring) (newKey func())) error {
	c.record = c.memory.Latest(handover.Keyring)
	c.shown = bytes.Clone(c.record.Body())
	k, err := keys.ParseKeyring(c.shown)
	if err == nil {
		err = k.Verify(c.id.Volume, 0, 0)
	}
	if err != nil {
		return err
	}
	ring, err := k.Unlock(c.id)
	if err == nil {
		c.loadLastSeen() // for its generation
		c.activateKeys(k, ring, join)
	}
	return err
}

func (c *currentKeyring) activateKeys(k *keys.Keyring, ring *keys.Ring,
	join func(*keys.Keyring, *keys.Ring) (newKey func())) {
	c.ring, c.seen = ring, c.seen.With(k)
	c.keyring.Store(k)
	c.newKey = join(k, ring)
}

// verifyAndUnlock checks a keyring and unlocks it.
func (c *currentKeyring) verifyAndUnlock(b []byte) (*keys.Keyring, *keys.Ring, error) {
	if len(b) == 0 {
		return nil, nil, lcfs.Errorf("open volume", lcfs.NotFound, "the cluster has no volume yet")
	}
	c.loadLastSeen()
	k, err := c.chooseKeyring(b)
	if err != nil {
		return nil, nil, err
	}
	c.saveLastSeen(k)
	ring, err := k.Unlock(c.id)
	if lcfs.KindOf(err) == lcfs.Unauthenticated {
		err = errors.Join(ErrNoSlot, err)
	}
	return k, ring, err
}

// refusalReason returns the reason why the masters refuse this machine, if the keyring reveals one.
func (c *currentKeyring) refusalReason() error {
	c.renewing.Lock()
	defer c.renewing.Unlock()
	if len(c.shown) == 0 {
		return nil
	}
	if c.id.Volume == (lcfs.VolumeID{}) {
		// the cluster has a volume, but this machine was never given its id
		return ErrNoSlot
	}
	k, _, err := c.verifyAndUnlock(c.shown)
	if err == nil && c.old.Load() != nil { // the masters have forgotten this member
		return ErrOldKeyring
	}
	isOwn := func(s keys.Slot) bool { return s.MemberKey() == c.id.MemberKey() }
	if err == nil && !slices.ContainsFunc(k.Slots(), isOwn) { // the slot was added with a mistyped member key
		return ErrNoSlot
	}
	return err
}

// loadLastSeen loads what earlier mounts of this machine have seen.
func (c *currentKeyring) loadLastSeen() {
	if c.lastSeen == "" {
		return
	}
	var err error
	if c.seen, err = keys.ReadSeen(c.lastSeen, c.id.Volume); err != nil {
		// go on: access to the files matters more than this defence against hostile masters
		c.log.Warn("the last keyring is not known", "file", c.lastSeen, "err", err)
	}
}

// saveLastSeen stores k as the last keyring of this machine.
func (c *currentKeyring) saveLastSeen(k *keys.Keyring) {
	if path := c.lastSeen; path != "" {
		if err := k.Keep(path); err != nil {
			c.log.Warn("the last keyring is not kept", "file", path, "err", err)
		}
	}
}
