package crowd

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// watcher looks at what the programs do, and knows only what can never be.
type watcher struct {
	*Plan
	rnd  *rand.Rand
	root string
	done atomic.Bool
}

func newWatcher(p *Plan) *watcher {
	return &watcher{Plan: p, rnd: rand.New(rand.NewPCG(p.Seed, uint64(1000+p.Number))),
		root: p.Dirs[p.Number%len(p.Dirs)]}
}

func (w *watcher) run() {
	watch, passes := []func(*watcher) error{(*watcher).checkDirs}, 0
	if w.Role == Tools {
		watch = tools
	}
	for ; !w.done.Load(); passes++ {
		if err := watch[passes%len(watch)](w); err != nil {
			fmt.Printf("%s %s, pass %d: %v\n", time.Now().Format("15:04:05.000000"), w.Role, passes+1, err)
			os.Exit(1)
		}
	}
	fmt.Println(w.Role, "passes:", passes)
}

// checkDirs lists one directory after another, at various speeds, and looks at some of what is
// there.
func (w *watcher) checkDirs() error {
	dirs := sharedDirs()
	for i := 0; i < len(dirs) && !w.done.Load(); i++ {
		found, err := readDir(filepath.Join(w.root, dirs[i]), 1<<(9+w.rnd.IntN(8)), func() {
			if w.rnd.IntN(20) == 0 {
				time.Sleep(time.Duration(w.rnd.IntN(int(5 * time.Millisecond))))
			}
		})
		if i >= len(sharedDirs()) && w.mayHaveVanished(err, dirs[i]) {
			continue
		}
		if err == nil {
			err = w.checkListedNames(dirs[i], namesOf(found))
		}
		if err != nil {
			return fmt.Errorf("list %s: %w", filepath.Join(w.root, dirs[i]), err)
		}
		portion := 1 + w.rnd.IntN(50)
		for _, e := range found {
			path := filepath.Join(dirs[i], e.name)
			if e.kind == dir && !isPermanent(e.name) {
				dirs = append(dirs, path)
			}
			if w.rnd.IntN(portion) == 0 {
				if err := w.checkEntry(path, e); err != nil {
					return fmt.Errorf("%s: %w", filepath.Join(w.root, path), err)
				}
			}
		}
	}
	return nil
}

// mayHaveVanished reports whether there was nothing under a name, which may be so if others have
// changed it.
func (w *watcher) mayHaveVanished(err error, name string) bool {
	return errors.Is(err, unix.ENOENT) && !isPermanent(name) || errors.Is(err, unix.ESTALE) && len(w.Dirs) > 1
}

func (w *watcher) checkEntry(path string, e entry) error {
	program, kind, _ := parseName(e.name)
	var st unix.Stat_t
	err := unix.Lstat(filepath.Join(w.root, path), &st)
	if w.mayHaveVanished(err, e.name) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("lstat: %w", err)
	}
	if e.kind != kind || kindOf(st.Mode) != kind {
		return fmt.Errorf("the listing says %c, lstat %c, want %c", e.kind, kindOf(st.Mode), kind)
	}
	if program == 0 && st.Ino != e.ino {
		return fmt.Errorf("the listing says inode %d, lstat %d", e.ino, st.Ino)
	}
	if kind != file {
		return nil
	}
	f, err := os.Open(filepath.Join(w.root, path))
	if w.mayHaveVanished(err, e.name) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	p, err := io.ReadAll(f)
	if err != nil {
		return err
	}
	return checkOrigin(p, program, 0)
}

// entry of a directory.
type entry struct {
	name string
	kind byte
	ino  uint64
}

func namesOf(found []entry) []string {
	all := make([]string, len(found))
	for i, e := range found {
		all[i] = e.name
	}
	return all
}

// readDir lists a directory, as much as fits into size bytes at a time, and calls between after
// each.
func readDir(path string, size int, between func()) ([]entry, error) {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: path, Err: err}
	}
	defer unix.Close(fd)
	var found []entry
	p := make([]byte, size)
	for {
		n, err := unix.ReadDirent(fd, p)
		if err != nil {
			return found, &os.PathError{Op: "getdents", Path: path, Err: err}
		}
		if n == 0 {
			return found, nil
		}
		found = parseDirents(found, p[:n])
		between()
	}
}

// parseDirents reads what getdents(2) gives, without "." and "..".
func parseDirents(found []entry, p []byte) []entry {
	// struct linux_dirent64: inode number, offset, length of the record, type; then the name
	const head = 19
	for len(p) > 0 {
		record := p[:binary.NativeEndian.Uint16(p[16:])]
		p = p[len(record):]
		if name := unix.ByteSliceToString(record[head:]); name != "." && name != ".." {
			found = append(found, entry{name: name, kind: kindOf(uint32(record[18]) << 12),
				ino: binary.NativeEndian.Uint64(record)})
		}
	}
	return found
}

// kindOf reads the type in a mode.
func kindOf(mode uint32) byte {
	switch mode & unix.S_IFMT {
	case unix.S_IFREG:
		return file
	case unix.S_IFDIR:
		return dir
	case unix.S_IFLNK:
		return symlink
	}
	return '?'
}
