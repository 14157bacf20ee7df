package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"lcfs/master/internal/consensus"
	"lcfs/master/internal/secrets"
	"lcfs/master/internal/state"
	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

// Names in the data directory that other packages use.
const (
	GenesisFile  = "genesis"
	LogDir       = "log"
	StateFile    = "state.db"
	PageFile     = "page.pem"
	BackupDir    = "backups"
	ReplacedFile = "replaced"
)

const (
	versionFile  = "VERSION"
	idFile       = "id"
	lockFile     = "lock"
	keyFile      = "masters.key"
	mastersFile  = "masters"
	forgetFile   = "forget"
	dirVersion   = "lcfs master 1"
	maxSmallFile = 64 << 10
	// Releases without a sync log refuse this version, and print it.
	syncLogVersion = "lcfs master 2, with synced writes in sync-log: mount once with lcfs 0.6 or later, and unmount"
)

// Dir is an open data directory, locked by this process.
type Dir struct {
	Path     string
	Identity *pki.Identity
	Key      secrets.Key
	Masters  []string // addresses of the other masters when this one joined; none for the first
	Undo     func()   // after Create: removes the directories that Create made, if they are still empty
	// HadSyncLog says that the directory had the mark of MarkSyncLog at Open.
	HadSyncLog bool
	lock       *os.File
}

// Exists reports whether dir holds a master's data. It is false until Finish has succeeded.
func Exists(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, idFile))
	return err == nil
}

// Create locks an empty directory for a new master, and makes the directory if it is missing.
// Kinds: Exist if the directory holds data, Busy.
func Create(path string) (*Dir, error) { return createAmong(path, isLeftover) }

// isLeftover reports whether a directory without an id file has this name from an interrupted
// attempt.
func isLeftover(name string) bool {
	return slices.Contains([]string{lockFile, versionFile, keyFile, GenesisFile, mastersFile, "lost+found"}, name) ||
		strings.Contains(name, ".tmp-") || strings.HasPrefix(name, pki.IdentityFile)
}

func createAmong(path string, mayStay func(name string) bool) (*Dir, error) {
	const op = "create data directory"
	undo, err := disk.MkdirUndo(path)
	if err != nil {
		return nil, lcfs.E(op, lcfs.KindOf(err), err)
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return nil, lcfs.E(op, lcfs.KindOf(err), err)
	}
	for _, e := range entries {
		if Exists(path) {
			break // reported below, after the check for a running master
		}
		if !mayStay(e.Name()) {
			return nil, lcfs.Errorf(op, lcfs.Exist, "%s is not empty: it has %q", path, e.Name())
		}
	}
	lock, err := lockDir(path)
	if err != nil {
		return nil, err
	}
	if Exists(path) {
		_ = disk.Unlock(lock)
		return nil, lcfs.Errorf(op, lcfs.Exist, "%s already has a master's data", path)
	}
	return &Dir{Path: path, lock: lock, Undo: func() {
		_ = os.Remove(lock.Name()) // if this fails, the directory stays
		undo()
	}}, nil
}

// Finish writes the files of a new master. After a crash in between, the directory counts as empty.
func (d *Dir) Finish(identity *pki.Identity, key secrets.Key, masters []string) error {
	err := identity.Save(d.Path)
	if err == nil {
		err = d.Write(keyFile, key[:])
	}
	if err == nil {
		err = d.Write(mastersFile, []byte(strings.Join(masters, "\n")))
	}
	if err == nil {
		err = d.Write(versionFile, []byte(dirVersion+"\n"))
	}
	if err == nil {
		err = d.Write(idFile, fmt.Appendln(nil, identity.Cert.Leaf.URIs[0]))
	}
	if err != nil {
		return lcfs.E("create data directory", lcfs.KindOf(err), err)
	}
	return nil
}

// Open opens and locks a master's directory. An empty id accepts any master. Kinds: NotFound if the
// directory holds no master, Busy, VersionMismatch, Corrupt.
func Open(path string, id lcfs.ServerID) (*Dir, error) {
	const op = "open data directory"
	if _, err := os.Stat(filepath.Join(path, idFile)); errors.Is(err, fs.ErrNotExist) {
		return nil, lcfs.Errorf(op, lcfs.NotFound, "%s holds no master", path)
	} else if err != nil {
		return nil, lcfs.E(op, lcfs.KindOf(err), err)
	}
	lock, err := lockDir(path)
	if err != nil {
		return nil, err
	}
	d := &Dir{Path: path, lock: lock}
	if err := d.load(id); err != nil {
		_ = disk.Unlock(lock)
		return nil, lcfs.E(op, lcfs.KindOf(err), err)
	}
	return d, nil
}

func (d *Dir) load(id lcfs.ServerID) error {
	version, err := d.Read(versionFile)
	if err != nil {
		return err
	}
	got := strings.TrimSpace(string(version))
	d.HadSyncLog = got == syncLogVersion
	if got != dirVersion && !d.HadSyncLog {
		return lcfs.Errorf("read version", lcfs.VersionMismatch, "%s has the format %q, this lcfs knows %q", d.Path,
			got, dirVersion)
	}
	if d.Identity, err = pki.Load(d.Path); err != nil {
		return err
	}
	text, err := d.Read(idFile)
	if err != nil {
		return err
	}
	name, uri := strings.TrimSpace(string(text)), d.Identity.Cert.Leaf.URIs[0].String()
	if name != uri || d.Identity.Role != lcfs.RoleMaster {
		return lcfs.Errorf("compare identity", lcfs.Unauthenticated,
			"%s belongs to %s, but the identity in it is that of %s", d.Path, name, uri)
	}
	if id != "" && string(id) != d.Identity.ID {
		return lcfs.Errorf("compare identity", lcfs.Invalid, "%s belongs to %s, not to %s", d.Path, d.Identity.ID, id)
	}
	masters, err := d.Read(mastersFile)
	if err != nil {
		return err
	}
	d.Masters = strings.Fields(string(masters))
	key, err := d.Read(keyFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if len(key) != len(d.Key) {
		return BadKeyError(d.Path)
	}
	d.Key = secrets.Key(key)
	return nil
}

// BadKeyError returns the error for a directory without the right masters' key. Kinds: Corrupt.
func BadKeyError(dir string) error {
	return lcfs.Errorf("read masters' key", lcfs.Corrupt, "the file %s in %s is missing, damaged, or of another cluster",
		keyFile, dir).WithRemedy("copy it from another master, or restore a backup of the masters")
}

// lockDir keeps other processes out until disk.Unlock.
func lockDir(path string) (*os.File, error) {
	const op = "lock data directory"
	f, err := os.OpenFile(filepath.Join(path, lockFile), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, lcfs.E(op, lcfs.KindOf(err), err)
	}
	err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if err == nil {
		return f, nil
	}
	f.Close()
	if errors.Is(err, unix.EWOULDBLOCK) {
		return nil, lcfs.Errorf(op, lcfs.Busy, "another master is running on %s", path)
	}
	return nil, lcfs.E(op, lcfs.KindOf(err), err)
}

// Close releases the lock.
func (d *Dir) Close() { _ = disk.Unlock(d.lock) }

// File returns the path of a file in the directory.
func (d *Dir) File(name string) string { return filepath.Join(d.Path, name) }

// Read returns the content of a small file.
func (d *Dir) Read(name string) ([]byte, error) {
	f, err := os.Open(d.File(name))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if st.Size() > maxSmallFile {
		return nil, lcfs.Errorf("read "+name, lcfs.Corrupt, "%d bytes are too many", st.Size())
	}
	return os.ReadFile(d.File(name))
}

// Write replaces a small file atomically and durably, with mode 0600.
func (d *Dir) Write(name string, content []byte) error {
	return disk.Replace(d.File(name), content)
}

// Remove deletes a file durably. A missing file is no error.
func (d *Dir) Remove(name string) error {
	if err := os.Remove(d.File(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return disk.SyncDir(d.Path)
}

// MarkSyncLog records whether the directory's sync log may have records; see package synclog.
func (d *Dir) MarkSyncLog(isInUse bool) error {
	if isInUse {
		return d.Write(versionFile, []byte(syncLogVersion+"\n"))
	}
	return d.Write(versionFile, []byte(dirVersion+"\n"))
}

// MarkForForgetting has the next call of Forget remove the state and the log.
func (d *Dir) MarkForForgetting() error { return d.Write(forgetFile, nil) }

// Forget removes the state and the log if they are marked. It removes the mark last, so the next
// call finishes the work after a crash.
func (d *Dir) Forget() error {
	const op = "forget state"
	if _, err := os.Stat(d.File(forgetFile)); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return lcfs.E(op, lcfs.KindOf(err), err)
	}
	if err := state.Remove(d.Path); err != nil {
		return err
	}
	if err := consensus.Forget(d.File(LogDir)); err != nil {
		return err
	}
	if err := d.Remove(forgetFile); err != nil {
		return lcfs.E(op, lcfs.KindOf(err), err)
	}
	return nil
}
