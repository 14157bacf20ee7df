package fs

import (
	"bytes"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"

	"lcfs/internal/handover"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
)

// A currentKeyring holds the newest keyring that this mount trusts, and the keys that this machine
// has unlocked from it. The masters send keyrings. A keyring replaces the current one only if the
// volume's root key has signed it and it is not older.
type currentKeyring struct {
	id       *keys.Identity // unlocks the keyring
	lastSeen string         // file for the last keyring that this machine has seen; "" = none
	log      *slog.Logger
	memory   *handover.Memory
	keyring  atomic.Pointer[keys.Keyring] // nil until unlock has succeeded
	ring     *keys.Ring                   // always holds the keys of keyring
	rekeyed  chan struct{}                // signals that keyring was replaced

	renewing sync.Mutex      // held while the keyring is replaced; guards the fields below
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
	now := c.Keyring()
	if now == nil {
		return // unlock reads c.shown later
	}
	var ring *keys.Ring
	k, err := keys.ParseKeyring(b)
	if err == nil {
		err = k.Verify(now.VID(), now.Generation(), now.Serial())
	}
	if err == nil {
		// in the background: the disk may be slow, and the session waits for Rekeyed
		c.keeping.Go(func() { c.keep(k) })
		ring, err = k.Unlock(c.id)
	}
	if err != nil {
		// Logging is enough: a removed member also gets an error from the masters, and hostile
		// masters must have no effect here.
		c.log.Error("the new keyring is not taken", "err", err)
		return
	}
	c.record.Replace(c.memory.Put(handover.Keyring, b))
	before := c.ring.Write(0)
	c.ring.Renew(ring)
	c.keyring.Store(k)
	if c.ring.Write(0) != before {
		c.newKey()
	}
	select {
	case c.rekeyed <- struct{}{}:
	default:
	}
}

// unlock opens the volume with the last keyring that the masters sent. join puts the keys to use
// and returns the callback newKey. The keyring cannot be replaced while join runs.
func (c *currentKeyring) unlock(join func(*keys.Keyring, *keys.Ring) (newKey func())) error {
	c.renewing.Lock()
	defer c.renewing.Unlock()
	k, ring, err := c.open(c.shown)
	if err != nil {
		return err
	}
	c.record = c.memory.Put(handover.Keyring, c.shown)
	c.use(k, ring, join)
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
		c.use(k, ring, join)
	}
	return err
}

func (c *currentKeyring) use(k *keys.Keyring, ring *keys.Ring, join func(*keys.Keyring, *keys.Ring) (newKey func())) {
	c.ring = ring
	c.keyring.Store(k)
	c.newKey = join(k, ring)
}

// open checks a keyring and unlocks it.
func (c *currentKeyring) open(b []byte) (*keys.Keyring, *keys.Ring, error) {
	if len(b) == 0 {
		return nil, nil, lcfs.Errorf("open volume", lcfs.NotFound, "the cluster has no volume yet")
	}
	k, err := keys.ParseKeyring(b)
	if err != nil {
		return nil, nil, err
	}
	if err := c.believe(k); err != nil {
		return nil, nil, err
	}
	ring, err := k.Unlock(c.id)
	if lcfs.KindOf(err) == lcfs.Unauthenticated {
		err = errors.Join(ErrNoSlot, err)
	}
	return k, ring, err
}

// why returns the reason why the masters refuse this machine, if the keyring reveals one.
func (c *currentKeyring) why() error {
	c.renewing.Lock()
	defer c.renewing.Unlock()
	if len(c.shown) == 0 {
		return nil
	}
	if c.id.Volume == (lcfs.VolumeID{}) {
		// the cluster has a volume, but this machine was never given its id
		return ErrNoSlot
	}
	_, _, err := c.open(c.shown)
	return err
}

// believe verifies a keyring, checks that it is not older than the last keyring that this machine
// has seen, and stores it as the last one.
func (c *currentKeyring) believe(k *keys.Keyring) error {
	volume, path := c.id.Volume, c.lastSeen
	if err := k.Verify(volume, 0, 0); err != nil || path == "" {
		return err
	}
	last, err := keys.LastSeen(path, volume)
	if last != nil {
		if err := k.Verify(volume, last.Generation(), last.Serial()); err != nil {
			return errors.Join(ErrOldKeyring, err)
		}
	}
	if err != nil { // go on: access to the files matters more than this defence against hostile masters
		c.log.Warn("the last keyring is not known", "file", path, "err", err)
	}
	c.keep(k)
	return nil
}

func (c *currentKeyring) keep(k *keys.Keyring) {
	if path := c.lastSeen; path != "" {
		if err := k.Keep(path); err != nil {
			c.log.Warn("the last keyring is not kept", "file", path, "err", err)
		}
	}
}
