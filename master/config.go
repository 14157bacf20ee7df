package master

import (
	"log/slog"
	"net"
	"os"
	"time"

	"lcfs/pkg/client"
	"lcfs/pkg/fault"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
)

// Config configures a master. Start from Default.
type Config struct {
	ID  lcfs.ServerID // name in the cluster; may be "" if Dir holds a master already
	Dir string        // data directory
	// Seat is for Join: see pki.Token.
	Seat [16]byte

	Listen    string // HOST:PORT of control and raft; port 0 takes a free one
	Advertise string // HOST:PORT under which other machines reach Listen; "" = the listener's own
	Gossip    string // HOST:PORT of gossip; "" = no gossip
	HTTP      string // HOST:PORT of metrics, health, and the page for this machine; "" = none
	HTTPS     string // HOST:PORT of the page for other machines; "" = none
	Version   string // of lcfs, for /metrics and the status
	Pprof     bool   // also serve profiles over HTTP

	// Masters are further addresses (HOST:PORT) at which the other masters may be.
	Masters []string

	// Zone is where the status shows this master; "" = in the zone of its machine's chunkserver.
	Zone string
	// Standby makes this master lead only while no other master can.
	Standby bool

	// Replicas and MinReplicas are the first settings of a new cluster; `lcfs set` changes them.
	Replicas    int
	MinReplicas int

	// EraseGrace is how long the bytes of a deleted file stay on the chunkservers, so that a read
	// that raced with the deletion can finish.
	EraseGrace time.Duration

	// CodingLeast is the length of the smallest chunk that becomes shards; 0 = 8 MiB.
	CodingLeast uint32
	// ShardDelay is how long the leader waits for an absent server before it rebuilds the server's
	// shards, as long as their chunks survive another loss; 0 = 10 minutes.
	ShardDelay time.Duration

	// Minute is the time between two recent snapshots of the volumes; 0 = a minute. For tests,
	// Default takes it from the variable LCFS_TEST_MINUTE.
	Minute time.Duration

	// SnapshotBytes is the length of the log between two snapshots of the state; 0 = 256 MiB.
	SnapshotBytes int64

	// CertificateLife is the life of the certificates that this master issues; 0 = pki.DefaultLife.
	// Their holders renew them after a tenth of it.
	CertificateLife time.Duration

	// Private says that every mount is on this machine. The master then ends the sessions of an
	// earlier run, so that a new mount need not wait for them. It keeps a session if Lives, which
	// may be nil, reports that another process still has it.
	Private bool
	Lives   func(lcfs.SessionID) bool
	// Bare tells a Private master that no chunkserver has its data beside the master's.
	Bare bool
	// CheckChunkservers, if not nil, decides whether a Private master may run with the chunkservers
	// that have served it. It is called only if all those in service last ran inside a mount.
	CheckChunkservers func(inService, removed []lcfs.ServerID) error

	Network client.Network // zero = TCP

	// Keyring is for Restore: the newest keyring that the volume's owner has seen, or nil. A member
	// that was removed after the backup stays removed.
	Keyring *keys.Keyring
	// KeyringOf, if not nil, replaces Keyring once Restore knows the backup's cluster. A volume has
	// several clusters after the restore of an offsite copy, and each removes members by itself.
	KeyringOf func(lcfs.ClusterID) *keys.Keyring
	// OnVolume, if not nil, is called by Restore and RestoreCopy for each further volume. A volume
	// has a keyring from its first mount on.
	OnVolume func(name string, hasKeyring bool)
	// OnCompressionOff, if not nil, is called by Restore and RestoreCopy if the first volume has
	// used compression, which a restore turns off.
	OnCompressionOff func()
	// OnLastRecord, if not nil, is called by Restore with the time of the backup's newest event or
	// sample, if it has one. A leader records a sample at least every five minutes.
	OnLastRecord func(time.Time)

	// CatchUp is how long a new master must keep up with the log before it votes; 0 = 10 s.
	CatchUp time.Duration

	// KeptOut, if not nil, is called when this master stops taking part, or does not begin to,
	// because another process runs on a copy of its directory or on the original, or because a
	// restored master has replaced it.
	KeptOut func(why error)

	now func() time.Time // for the test of a clock that jumps; nil = time.Now

	Log   *slog.Logger // nil for silence
	Fault *fault.Set   // nil but for tests
}

// Default returns a master on its usual ports, reachable from everywhere.
func Default() Config {
	minute, _ := time.ParseDuration(os.Getenv("LCFS_TEST_MINUTE")) // 0 if it is not set
	return Config{
		ID: "master-1", Listen: ":9400", Gossip: ":9401", HTTP: "127.0.0.1:9402",
		Replicas: lcfs.DefaultReplicas, MinReplicas: lcfs.DefaultMinReplicas,
		EraseGrace: 20 * time.Second, Minute: max(0, minute),
	}
}

// Validate refuses a configuration that cannot work. Kind Invalid.
func (c Config) Validate() error {
	const op = "configure master"
	if c.ID != "" && !c.ID.Valid() {
		return lcfs.Errorf(op, lcfs.Invalid, "id %q: want 1 to 63 of a-z, 0-9 and '-'", c.ID)
	}
	if c.Dir == "" {
		return lcfs.Errorf(op, lcfs.Invalid, "no data directory")
	}
	for _, a := range []struct {
		name, addr string
		optional   bool
	}{
		{"listen", c.Listen, false}, {"advertise", c.Advertise, true}, {"gossip", c.Gossip, true},
		{"HTTP", c.HTTP, true}, {"HTTPS", c.HTTPS, true},
	} {
		if a.addr == "" && a.optional {
			continue
		}
		if _, _, err := net.SplitHostPort(a.addr); err != nil {
			return lcfs.Errorf(op, lcfs.Invalid, "%s address %q: want HOST:PORT", a.name, a.addr)
		}
	}
	if c.Replicas < 1 || c.Replicas > lcfs.MaxReplicas || c.MinReplicas < 1 || c.MinReplicas > c.Replicas {
		return lcfs.Errorf(op, lcfs.Invalid,
			"%d replicas, at least %d: want 1 to %d, and not more at least than in all",
			c.Replicas, c.MinReplicas, lcfs.MaxReplicas)
	}
	if c.CertificateLife < 0 || c.CertificateLife > 0 && c.CertificateLife < time.Minute {
		return lcfs.Errorf(op, lcfs.Invalid, "certificates for %v: want a minute at least", c.CertificateLife)
	}
	if c.EraseGrace < 0 || c.SnapshotBytes < 0 {
		return lcfs.Errorf(op, lcfs.Invalid, "erase grace %v or snapshot bytes %d: negative", c.EraseGrace,
			c.SnapshotBytes)
	}
	return nil
}

func (c Config) logger() *slog.Logger {
	if c.Log == nil {
		return slog.New(slog.DiscardHandler)
	}
	return c.Log
}
