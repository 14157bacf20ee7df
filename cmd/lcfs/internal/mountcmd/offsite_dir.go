package mountcmd

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"lcfs/pkg/disk"
)

const copyDirPrefix = "lcfs-mounted-copy-"

// copyDir is the temporary directory with the cluster of a mounted copy. It has no key of the
// volume. It is in use while one of two locks is held: the typed command locks the directory until
// the mount is there, and the embedded cluster locks dataDir, also during a takeover.
type copyDir string

func (d copyDir) dataDir() string  { return filepath.Join(string(d), "data") }
func (d copyDir) stateDir() string { return filepath.Join(d.dataDir(), "identity") }
func (d copyDir) remove() error    { return os.RemoveAll(string(d)) }

// makeCopyDir makes and locks a copyDir, and removes those of this user's mounts that have crashed.
// release removes the new one, too, unless a cluster runs there.
func makeCopyDir() (d copyDir, release func(), err error) {
	parent, err := filepath.Abs(cmp.Or(os.Getenv("TMPDIR"), "/var/tmp"))
	if err != nil {
		return "", nil, err
	}
	entries, _ := os.ReadDir(parent) // not all users may list it
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), copyDirPrefix) {
			copyDir(filepath.Join(parent, e.Name())).removeIfUnused()
		}
	}
	path, err := os.MkdirTemp(parent, copyDirPrefix)
	if err != nil {
		return "", nil, err
	}
	d = copyDir(path)
	lock, err := lockOwnDir(path, unix.LOCK_EX)
	if err == nil {
		// Only now does removeIfUnused find both locks.
		if err = os.Mkdir(d.dataDir(), 0o700); err != nil {
			lock.Close()
		}
	}
	if err != nil {
		_ = d.remove()
		return "", nil, err
	}
	return d, func() {
		_ = disk.Unlock(lock)
		d.removeIfUnused()
	}, nil
}

func (d copyDir) removeIfUnused() {
	for _, path := range []string{string(d), d.dataDir()} {
		lock, err := lockOwnDir(path, unix.LOCK_EX|unix.LOCK_NB)
		if err != nil {
			return
		}
		defer disk.Unlock(lock)
	}
	_ = d.remove() // the next mount of a copy tries again
}

// lockOwnDir locks a directory. It refuses a link, and a directory of another user.
func lockOwnDir(path string, how int) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return nil, err
	}
	var st unix.Stat_t
	if err = unix.Fstat(int(f.Fd()), &st); err == nil && int(st.Uid) != os.Geteuid() {
		err = unix.EPERM
	}
	if err == nil {
		err = unix.Flock(int(f.Fd()), how)
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}
