package chunkserver

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"time"

	"lcfs/chunkserver/internal/store"
	"lcfs/pkg/client"
	"lcfs/pkg/disk"
	"lcfs/pkg/fault"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

// Config configures a chunkserver.
type Config struct {
	ID    lcfs.ServerID // only for joining; "" = the masters choose one
	Seat  [16]byte      // only for joining: see pki.Token
	Disks []string      // directories, in any order
	// FastDisks names the SSDs among Disks. They take the new chunks, which move on as they fill.
	FastDisks []string
	// DiskWait is how long a start waits for a disk that is missing.
	DiskWait time.Duration
	// CheckMounted, if not nil, refuses an empty directory whose disk is known to be away.
	CheckMounted func(dir string) error
	Listen       string // HOST:PORT of the data plane; port 0 takes a free one
	// Advertise is the HOST:PORT that peers use, if it differs from Listen. Without a port, the
	// port of Listen is used.
	Advertise   string
	Gossip      string   // HOST:PORT, UDP and TCP; "" = no gossip
	HTTP        string   // HOST:PORT of /metrics; "" = none
	Version     string   // of lcfs, for /metrics and the status
	Zone        string   // failure domain: rack, room, site
	Masters     []string // HOST:PORT; if empty, the last known masters
	MemoryLimit int64    // bytes of idle buffers to keep
	Connections int      // limit on simultaneous data connections
	// ReadBack is the time within which a closed chunk is first scrubbed; 0 = only by ScrubPeriod.
	ReadBack    time.Duration
	ScrubPeriod time.Duration  // longest time between two scrubs of a chunk; 0 = never
	ScrubRate   int64          // bytes per second that the scrub reads of a disk, unless it needs more
	Patience    time.Duration  // wait after which a disk counts as hanging; 0 = 30 seconds
	Network     client.Network // zero = TCP
	Log         *slog.Logger   // nil = no log
	// KeptOut, if not nil, is called when the leader begins to refuse this server because another
	// process with its identity serves, and with nil when the leader accepts this server again.
	KeptOut func(why error)
	// Fault has the points chunkserver.append, .forwarded, .receipt, .read, and those of the store.
	Fault *fault.Set
}

// Default returns the configuration of a chunkserver on the usual ports, with no disks.
func Default() Config {
	return Config{
		Listen: ":9410", Gossip: ":9411", HTTP: "127.0.0.1:9412",
		MemoryLimit: 64 << 20, Connections: 4096, DiskWait: 2 * time.Minute, Log: slog.Default(),
		ReadBack: time.Hour, ScrubPeriod: 14 * 24 * time.Hour, ScrubRate: 32 << 20,
	}
}

// Validate refuses a configuration that can never work. Kind Invalid.
func (c *Config) Validate() error {
	const op = "configure chunkserver"
	if len(c.Disks) == 0 {
		return lcfs.Errorf(op, lcfs.Invalid, "no disk: give at least one directory")
	}
	for _, dir := range c.FastDisks {
		if !slices.Contains(c.Disks, dir) {
			return lcfs.Errorf(op, lcfs.Invalid, "the fast disk %s is none of the disks", dir)
		}
	}
	if c.DiskWait < 0 {
		return lcfs.Errorf(op, lcfs.Invalid, "the wait for a disk is %v: want 0 or more", c.DiskWait)
	}
	if c.ID != "" && !c.ID.Valid() {
		return lcfs.Errorf(op, lcfs.Invalid, "id %q: want 1 to 63 of a-z, 0-9 and '-'", c.ID)
	}
	for name, addr := range map[string]string{"listen": c.Listen, "gossip": c.Gossip, "http": c.HTTP} {
		if _, _, err := net.SplitHostPort(addr); err != nil && (addr != "" || name == "listen") {
			return lcfs.Errorf(op, lcfs.Invalid, "%s address %q: want HOST:PORT", name, addr)
		}
	}
	if c.MemoryLimit < 0 || c.Connections <= 0 {
		return lcfs.Errorf(op, lcfs.Invalid, "memory limit %d and %d connections make no sense", c.MemoryLimit,
			c.Connections)
	}
	if c.ReadBack < 0 || c.ScrubPeriod < 0 || c.ScrubRate < 0 || c.ScrubRate == 0 && c.ScrubPeriod > 0 {
		return lcfs.Errorf(op, lcfs.Invalid,
			"scrubbing every %v, new chunks within %v, %d bytes per second: makes no sense",
			c.ScrubPeriod, c.ReadBack, c.ScrubRate)
	}
	return nil
}

// Join makes this machine a chunkserver of the cluster that issued the token: it enrols, and writes
// the identity to each disk. Join changes nothing if the masters refuse the token, or if a
// disk belongs to another cluster, holds other files or has a newer format (kinds Exist,
// VersionMismatch).
func Join(ctx context.Context, c Config, token string) error {
	if err := c.Validate(); err != nil {
		return err
	}
	t, err := pki.ParseToken(token)
	if err != nil {
		return err
	}
	t.Seat = c.Seat
	home := FindIdentityDisk(c.Disks)
	if Exists(home) && Ended(home) {
		return replaceExpiredCertificate(ctx, c, t, home)
	}
	owner := store.Owner{CID: t.CID, Server: c.ID}
	if old, err := pki.Load(home); err == nil && c.ID == "" {
		owner.Server = lcfs.ServerID(old.ID)
	}
	var undos []func()
	for _, dir := range c.Disks {
		fresh, err := store.Check(dir, owner)
		if err == nil && !fresh {
			err = lcfs.Errorf("join", lcfs.Exist, "%s is a chunkserver already: start it without a token", dir)
		}
		if err != nil {
			return err
		}
		undo, err := disk.MkdirUndo(dir)
		if err != nil {
			return lcfs.E("join", lcfs.KindOf(err), err)
		}
		undos = append(undos, undo)
	}
	identity, reply, err := c.Network.Enrol(ctx, t, lcfs.RoleChunkserver, string(c.ID), "", "")
	if err != nil {
		for _, undo := range undos {
			undo()
		}
		return err
	}
	return Setup(c, identity, reply.Masters)
}

// replaceExpiredCertificate gets a new certificate for a chunkserver whose certificate has expired.
// One disk with the new certificate is enough, because the next start copies it to the others.
func replaceExpiredCertificate(ctx context.Context, c Config, t pki.Token, home string) error {
	old, err := pki.Load(home)
	if err != nil {
		return err
	}
	hasOtherName := c.ID != "" && string(c.ID) != old.ID
	if old.CID != t.CID || hasOtherName {
		return lcfs.Errorf("join", lcfs.Exist, "%s belongs to %s of cluster %s", home, old.ID, old.CID)
	}
	identity, reply, err := c.Network.Rejoin(ctx, t, old)
	if err != nil {
		return err
	}
	isSaved := false
	for _, dir := range c.Disks {
		if Exists(dir) && hasIdentityOf(dir, ownerOf(old)) {
			err = saveIdentity(dir, identity, reply.Masters)
			isSaved = isSaved || err == nil
		}
	}
	if isSaved {
		return nil
	}
	return err
}

// Setup prepares the disks for Run, for a chunkserver that got its identity without Join. Disks
// that are already set up keep their replicas.
func Setup(c Config, identity *pki.Identity, masters []string) error {
	if err := c.Validate(); err != nil {
		return err
	}
	for _, dir := range c.Disks {
		if _, err := store.Check(dir, ownerOf(identity)); err != nil {
			return err
		}
	}
	for _, dir := range c.Disks {
		if err := saveIdentity(dir, identity, masters); err != nil {
			return err
		}
	}
	for _, dir := range c.Disks {
		if err := store.Format(dir, ownerOf(identity)); err != nil {
			return err
		}
	}
	return nil
}
