package fs

import (
	"cmp"
	"log/slog"
	"os"
	"time"

	"lcfs/fs/internal/ops"
	"lcfs/internal/handover"
	"lcfs/internal/synclog"
	"lcfs/pkg/client"
	"lcfs/pkg/fault"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wait"
)

// Config says which volume to open, and with which credentials.
type Config struct {
	Masters     []string       // HOST:PORT; one that answers is enough, as it names the others
	Identity    *pki.Identity  // identifies this machine to the cluster
	Keys        *keys.Identity // opens the volume
	Name        string         // mount point or the like, for `lcfs status`
	Host        string         // this machine's name, for `lcfs status`
	Zone        string         // this machine's zone: replicas there are read first
	ReadOnly    bool           // neither programs nor background work change the volume
	NoSnapshots bool           // nothing leads into a snapshot; see ErrNoSnapshots
	MemoryLimit int64          // bytes for file data; metadata takes half as much again; 0 = 256 MiB for each
	Network     client.Network // zero = TCP
	Cache       CacheConfig    // zero = no disk cache
	Fallback    Fallback       // has chunks that the chunkservers lack; nil = none
	// MastersDir, if not "", is a key directory that gets the masters' addresses when they change.
	MastersDir string
	// MapUsers and MapGroups give stored owners other ids on this machine. They hold for the mount,
	// Root and CreateProject; Files has the stored ids.
	MapUsers, MapGroups IDMap
	// IsPerson takes the place of these maps. Every file appears as that of the process's user. A
	// new file gets the owner and the group of its directory, and a regular file no set-ID bit.
	IsPerson bool
	// OwnerOfDir gives the files that a Root creates the owner, the group and at most the
	// permissions of their directory. It is for machines whose user has no number in the volume.
	OwnerOfDir bool
	// Subdir is the path of the directory at which the mount, Root and all path arguments begin;
	// "" = the root. It has no ".." and no symbolic links. It protects nothing.
	Subdir string
	// a clock that runs even while the machine is suspended; nil = the kernel's
	Clock func() time.Duration
	// the loops of the process, which stay awake until this volume rests; nil = none
	Loops *wait.Loops
	// how long to look for the leader; 0 = until the context ends
	LookFor time.Duration
	// directory for the ids of this machine's sessions, which must vanish at a reboot; "" = none
	Remains string
	// file for the last keyring that this machine has seen; the mount refuses older keyrings. The
	// file's directory must exist. "" = none
	LastKeyring string
	// directory for the times at which tar has read snapshots on this machine. An incremental tar
	// needs them to find all changes after the volume was opened again. "" = none
	TarRuns string
	// directory in which Close leaves the changes that the servers have not taken, sealed. Each
	// writable volume saves the changes that it finds there in lost+found. "" = they are lost
	UnsentDir string
	// SyncLog is embedded.Cluster.SyncLog of a cluster in this process; nil = each fsync makes a
	// commit. After a crash, the cluster may serve no volume until one with this field has opened.
	SyncLog *synclog.Log
	// NoSalvage drops the changes that the servers do not take, and saves none in lost+found.
	// OpenKeyDir then leaves UnsentDir empty. It is for programs that keep their data until a Sync.
	NoSalvage bool
	// Holder lets the mount outlive this process; see Resume. nil = the mount ends with the
	// process. Mount such a volume only once. Close drops all files that the Holder keeps.
	Holder  handover.Holder
	Metrics *Metrics     // counts this mount's operations; nil = none
	Log     *slog.Logger // nil = no log
	Fault   *fault.Set   // nil except in tests
}

// These types say which ids the owners of files have on this machine.
type (
	IDMap  = ops.IDMap
	IDPair = ops.IDPair
)

func (c *Config) ownerMap() ops.Owners {
	if c.IsPerson {
		return ops.Owners{Person: new(processUser())}
	}
	return ops.Owners{Users: c.MapUsers, Groups: c.MapGroups}
}

// processUser returns the ids of the user who runs this process. Windows has none, and gets 0:
// Linux could not remove a file of the user -1.
func processUser() Caller {
	return Caller{UID: uint32(max(os.Getuid(), 0)), GID: uint32(max(os.Getgid(), 0))}
}

// volume returns the volume for which this machine has its certificate.
func (c *Config) volume() lcfs.VolumeNumber { return lcfs.VolumeOfClient(c.Identity.ID) }

// mountingUser returns the stored ids of the user who runs this process.
func (c *Config) mountingUser() Caller { return c.ownerMap().StoredCaller(processUser()) }

// check refuses a Config that lacks credentials, or has a wrong map.
func (c *Config) check() error {
	if c.Identity == nil || c.Keys == nil {
		return lcfs.Errorf("open volume", lcfs.Invalid, "the Config needs an Identity and Keys")
	}
	if err := cmp.Or(c.MapUsers.Check(), c.MapGroups.Check()); err != nil {
		return lcfs.Errorf("open volume", lcfs.Invalid, "a map of owners is wrong: %w", err)
	}
	return nil
}
