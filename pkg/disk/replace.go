package disk

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

const beside = ".tmp-" // between a file's name and a number, in the name of a temporary file

// Replace writes a file with mode 0600, atomically and durably: a crash leaves the old file or the
// new one.
func Replace(path string, content []byte) error {
	return Rewrite(path, func(w io.Writer) error {
		_, err := w.Write(content)
		return err
	})
}

// Rewrite is Replace with a function that writes the content. The new file has no name until it is
// complete, so it vanishes if the process is killed. On filesystems without O_TMPFILE, its name is
// path with ".tmp-" and a number, and the next Rewrite removes leftovers.
func Rewrite(path string, write func(io.Writer) error) error {
	dir := filepath.Dir(path)
	removeLeftovers(dir, filepath.Base(path)+beside)
	f, err := createUnnamedTemp(dir)
	name := ""
	if err != nil {
		f, name, err = createNamedTemp(path)
	}
	if err != nil {
		return err
	}
	if err = write(f); err == nil && name == "" {
		name, err = linkBeside(f, path)
	}
	if err == nil {
		err = f.Sync() // sync after linking: from here on it is an ordinary file
	}
	if err == nil {
		err = os.Rename(name, path)
	}
	if err != nil && name != "" {
		err = errors.Join(err, os.Remove(name))
	}
	_ = unix.Flock(int(f.Fd()), unix.LOCK_UN) // see Unlock; some filesystems have no locks
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	return SyncDir(dir)
}

// createUnnamedTemp makes a file without a name, and locks it.
func createUnnamedTemp(dir string) (*os.File, error) {
	f, err := os.OpenFile(dir, os.O_RDWR|unix.O_TMPFILE, 0o600)
	if err != nil {
		return nil, err
	}
	_, err = os.Stat(procFDPath(f)) // link needs /proc
	if err = errors.Join(err, lockFile(f)); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

func procFDPath(f *os.File) string { return fmt.Sprintf("/proc/self/fd/%d", f.Fd()) }

func lockFile(f *os.File) error { return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) }

// linkBeside gives an unnamed file a name beside path.
func linkBeside(f *os.File, path string) (name string, err error) {
	for {
		name = path + beside + strconv.Itoa(int(rand.Uint32()))
		err = unix.Linkat(unix.AT_FDCWD, procFDPath(f), unix.AT_FDCWD, name, unix.AT_SYMLINK_FOLLOW)
		if err == nil {
			return name, nil
		}
		if !errors.Is(err, unix.EEXIST) && !errors.Is(err, unix.EINTR) {
			return "", &fs.PathError{Op: "make", Path: name, Err: err}
		}
	}
}

// createNamedTemp creates a file beside path, and locks it. Before the lock, another process may
// remove the file as a leftover; createNamedTemp then creates another.
func createNamedTemp(path string) (f *os.File, name string, err error) {
	for {
		if f, err = os.CreateTemp(filepath.Dir(path), filepath.Base(path)+beside+"*"); err != nil { // mode 0600
			return nil, "", err
		}
		err = lockFile(f)
		if _, gone := os.Lstat(f.Name()); gone == nil && !errors.Is(err, unix.EWOULDBLOCK) {
			return f, f.Name(), nil // unlocked if the filesystem has no locks
		}
		f.Close()
	}
}

// removeLeftovers removes the files whose name is begin and a number, if they belong to this user
// and no process has locked them.
func removeLeftovers(dir, begin string) {
	d, err := os.Open(dir)
	if err != nil {
		return
	}
	defer d.Close()
	names, _ := d.Readdirnames(-1)
	for _, name := range names {
		number, is := strings.CutPrefix(name, begin)
		if _, err := strconv.ParseUint(number, 10, 64); !is || err != nil {
			continue
		}
		path := filepath.Join(dir, name)
		f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
		if err != nil {
			continue
		}
		var st unix.Stat_t
		if unix.Fstat(int(f.Fd()), &st) == nil && st.Mode == unix.S_IFREG|0o600 && int(st.Uid) == os.Geteuid() &&
			lockFile(f) == nil {
			_ = os.Remove(path)
		}
		_ = Unlock(f)
	}
}
