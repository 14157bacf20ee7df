package chunkserver

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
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
	Disks []string      // directories; the first one also holds the identity
	// FastDisks names the SSDs among Disks. They take the new chunks, which move on as they fill.
	FastDisks []string
	Listen    string // HOST:PORT of the data plane; port 0 takes a free one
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
		MemoryLimit: 64 << 20, Connections: 4096, Log: slog.Default(),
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

// Exists reports whether disk belongs to a chunkserver. The leftovers of an interrupted Join do not
// count, so Join can be repeated.
func Exists(disk string) bool {
	_, err := os.Stat(filepath.Join(disk, store.VersionFile))
	return err == nil
}

// RanAs reports whether the last chunkserver on these disks ran as this user and could read every
// file that it tried. If so, all files belong to the user.
func RanAs(disks []string, uid int) bool {
	return len(disks) > 0 && store.RanAs(disks, uid)
}

// Ended reports whether disk holds a chunkserver's identity with an expired certificate. That
// server must Join again, and keeps its replicas.
func Ended(disk string) bool {
	identity, err := pki.Load(disk)
	return err == nil && identity.Usable(time.Now()) != nil
}

// Join makes this machine a chunkserver of the cluster that issued the token: it enrols, and writes
// the identity to the first disk. Join changes nothing if the masters refuse the token, or if a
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
	if Exists(c.Disks[0]) && Ended(c.Disks[0]) {
		return replaceExpiredCertificate(ctx, c, t)
	}
	var undos []func()
	for _, dir := range c.Disks {
		fresh, err := store.Check(dir, store.Owner{CID: t.CID, Server: c.ID})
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
func replaceExpiredCertificate(ctx context.Context, c Config, t pki.Token) error {
	old, err := pki.Load(c.Disks[0])
	if err != nil {
		return err
	}
	if old.CID != t.CID || c.ID != "" && string(c.ID) != old.ID {
		return lcfs.Errorf("join", lcfs.Exist, "%s belongs to %s of cluster %s", c.Disks[0], old.ID, old.CID)
	}
	identity, reply, err := c.Network.Rejoin(ctx, t, old)
	if err != nil {
		return err
	}
	return Setup(c, identity, reply.Masters)
}

// Setup prepares the disks for Run, for a chunkserver that got its identity without Join. Disks
// that are already set up stay as they are.
func Setup(c Config, identity *pki.Identity, masters []string) error {
	if err := c.Validate(); err != nil {
		return err
	}
	o := store.Owner{CID: identity.CID, Server: lcfs.ServerID(identity.ID)}
	for _, dir := range c.Disks {
		if _, err := store.Check(dir, o); err != nil {
			return err
		}
	}
	if err := disk.MkdirAll(c.Disks[0]); err != nil {
		return lcfs.E("set up disk", lcfs.KindOf(err), err)
	}
	if err := identity.Save(c.Disks[0]); err != nil {
		return err
	}
	if err := saveMasters(c.Disks[0], masters); err != nil {
		return err
	}
	for _, dir := range c.Disks {
		if err := store.Format(dir, o); err != nil {
			return err
		}
	}
	return nil
}

const mastersFile = "masters" // one address on each line

func saveMasters(dir string, masters []string) error {
	path := filepath.Join(dir, mastersFile)
	text := strings.Join(masters, "\n") + "\n"
	if old, err := os.ReadFile(path); err == nil && string(old) == text {
		return nil
	}
	if err := disk.Replace(path, []byte(text)); err != nil {
		return lcfs.E("write masters", lcfs.KindOf(err), err)
	}
	return nil
}

// KnownMasters returns the addresses of the masters, as the chunkserver whose first disk is dir has
// last heard them.
func KnownMasters(dir string) ([]string, error) {
	b, err := os.ReadFile(filepath.Join(dir, mastersFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, lcfs.E("read masters", lcfs.KindOf(err), err)
	}
	return strings.Fields(string(b)), nil
}
