package host

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"golang.org/x/sys/unix"

	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

const (
	idFile   = "id"
	lockFile = "lock"
	// markFile replaces idFile until the directory is empty. No server starts without its idFile.
	markFile = "erasing"
	// replacedFile names the successor of a master, and in a second line the changes that it lacks.
	replacedFile = "replaced"
)

// serverFiles matches the paths that a server makes in its directory.
var serverFiles = map[lcfs.Role]*regexp.Regexp{
	lcfs.RoleMaster: matchPaths(`masters\.key|genesis|forget|replaced|restoring|page\.pem|control\.sock|` +
		`sync-log(-accept-loss)?|` +
		`state\.db(\.new|\.closed|\.damaged)?|parted-[\d-]+\.backup(\.new)?|backups(/\.new|/[\d_.-]+Z\.backup)?|` +
		`log(/vote(\.new)?|/(log|snapshots|damaged-[\d-]+)(/.+)?)?`),
	lcfs.RoleChunkserver: matchPaths(`fence|position|mounts|mount-roots|failed|foreign|damage|pulse|disk-id|` +
		`tmp(/[^/]+)?|index(/[\da-f]{2})?|` +
		`(chunks(/[\da-f]{2})?|trash|quarantine)(/[\da-f-]+\.(chunk|leaves|shard|shardleaves))?`),
}

func matchPaths(ofRole string) *regexp.Regexp {
	return regexp.MustCompile(`^((VERSION|id)(\.new)?|erasing|lock|masters|identity\.pem|` + ofRole + `)(\.tmp-\d+)?$`)
}

var idLine = regexp.MustCompile(`^lcfs://([^/]+)/(master|chunkserver)/([a-z0-9-]+)\n$`)

// ServerDir is the data directory of a master, or a disk of a chunkserver. The methods that erase
// it are, in this order: Lock, Mark, Erase. They reach no file outside the directory, whichever
// links the service's user has put there.
type ServerDir struct {
	Path    string
	Cluster lcfs.ClusterID
	Role    lcfs.Role
	Server  string
	Marked  bool // the erasure has begun

	root *os.Root
	lock *os.File
}

// IsHalfErased reports whether the erasure of a directory has begun, and has not ended.
func IsHalfErased(path string) bool {
	_, err := os.Lstat(filepath.Join(path, markFile))
	return err == nil
}

// OpenServerDir returns nil and no error if path belongs to no server. The caller must close the
// directory.
func OpenServerDir(path string) (*ServerDir, error) {
	root, err := os.OpenRoot(path)
	if err == nil {
		d := &ServerDir{Path: path, root: root}
		if err = d.readOwner(); err == nil {
			return d, nil
		}
		d.Close()
	}
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return nil, err
}

func (d *ServerDir) readOwner() error {
	f, err := d.root.Open(idFile)
	if errors.Is(err, fs.ErrNotExist) {
		f, err = d.root.Open(markFile)
		d.Marked = err == nil
	}
	if errors.Is(err, fs.ErrNotExist) { // an interrupted join has saved the identity first
		if identity, e := pki.Load(d.Path); e == nil && serverFiles[identity.Role] != nil {
			d.Cluster, d.Role, d.Server = identity.CID, identity.Role, identity.ID
			return nil
		}
	}
	if err != nil {
		return err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, 256))
	if err != nil {
		return err
	}
	parts := idLine.FindStringSubmatch(string(text))
	if parts == nil {
		return fmt.Errorf("%s names no server of lcfs", f.Name())
	}
	d.Server = parts[3]
	d.Role, _ = lcfs.ParseRole(parts[2]) // idLine admits only roles
	d.Cluster, err = lcfs.ParseClusterID(parts[1])
	return err
}

// ReadLateChanges returns the words of a replaced master on the changes that its successor lacks: a
// sentence without its subject. It returns "" if there are none, or none to save.
func (d *ServerDir) ReadLateChanges() (string, error) {
	if d.Role != lcfs.RoleMaster || d.Marked {
		return "", nil
	}
	f, err := d.root.Open(replacedFile)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	} else if err != nil {
		return "", err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, 1024))
	_, changes, _ := strings.Cut(strings.TrimSpace(string(text)), "\n")
	return changes, err
}

// HasFoundSuccessor reports whether a master has recorded that a restore has replaced it.
func (d *ServerDir) HasFoundSuccessor() bool {
	_, err := d.root.Lstat(replacedFile)
	return err == nil
}

// IsReplacedMaster is ServerDir.HasFoundSuccessor for a path.
func IsReplacedMaster(dir string) bool {
	_, err := os.Lstat(filepath.Join(dir, replacedFile))
	return err == nil
}

// Lock refuses a directory in which a server runs, and keeps servers out until Close.
func (d *ServerDir) Lock() (err error) {
	if d.lock, err = d.root.Open(lockFile); errors.Is(err, fs.ErrNotExist) {
		return nil // no server has run here
	} else if err != nil {
		return err
	}
	if err = unix.Flock(int(d.lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); errors.Is(err, unix.EWOULDBLOCK) {
		return lcfs.WithRemedy(fmt.Errorf("%s still runs there", d.Server), "stop its process, and run this again")
	}
	return err
}

// Mark makes the directory unfit for a server, durably. A master that came back with a part of its
// files could break its promises to the other masters. A rename works on a full disk, too.
func (d *ServerDir) Mark() error {
	if d.Marked {
		return nil
	}
	err := d.root.Rename(idFile, markFile)
	if errors.Is(err, fs.ErrNotExist) {
		err = disk.Replace(filepath.Join(d.Path, markFile), fmt.Appendf(nil, "lcfs://%s/%s/%s\n", d.Cluster, d.Role, d.Server))
	}
	if err != nil {
		return err
	}
	d.Marked = true
	return disk.SyncDir(d.Path)
}

// Erase deletes the server's files, and the mark last. It returns the paths of all other files. It
// calls each before it deletes a file, and stops at an error of each.
func (d *ServerDir) Erase(each func() error) (kept []string, err error) {
	if kept, err = d.eraseBelow(".", each); err != nil {
		return nil, err
	}
	if err := disk.SyncDir(d.Path); err != nil {
		return nil, err
	}
	return kept, errors.Join(d.root.Remove(markFile), disk.SyncDir(d.Path))
}

func (d *ServerDir) eraseBelow(dir string, each func() error) (kept []string, err error) {
	entries, err := fs.ReadDir(d.root.FS(), dir)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		var foreign []string
		path := filepath.Join(dir, e.Name())
		switch {
		case path == markFile || path == "lost+found":
			continue
		case !serverFiles[d.Role].MatchString(path) || e.Type() == fs.ModeSymlink:
			foreign = []string{filepath.Join(d.Path, path)}
		case e.IsDir():
			foreign, err = d.eraseBelow(path, each)
		default:
			err = each()
		}
		if err == nil && len(foreign) == 0 {
			if err = d.root.Remove(path); errors.Is(err, unix.EBUSY) { // a mount point
				foreign, err = []string{filepath.Join(d.Path, path)}, nil
			}
		}
		if err != nil {
			return nil, err
		}
		kept = append(kept, foreign...)
	}
	return kept, nil
}

// Close releases the directory and its lock.
func (d *ServerDir) Close() {
	if d.lock != nil {
		_ = disk.Unlock(d.lock)
	}
	d.root.Close()
}
