package treecopy

import (
	"context"
	"errors"
	"hash/maphash"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// Survey describes a tree, in order to compare it with its copy or with its later state.
type Survey struct {
	Names int64 // below the top
	// Changed is a path, relative to the top, whose inode is new or has changed since an earlier
	// Survey; "" if there is none. A path that is too long for the kernel lacks its middle.
	Changed string

	dev    uint64
	states map[uint64]uint64 // by inode number: a hash that every change of the inode changes
	links  map[uint64]*links // by inode number: files with names that the walk has not met
	sum    uint64            // of the hashes of all that a copy must keep, except the content
}

type links struct {
	path  string
	unmet uint64
}

// copiedAttrs is the part of a file's attributes that its copy has, too.
type copiedAttrs struct {
	mode, uid, gid uint32
	rdev           uint64
	size           int64
	mtime          unix.Timespec
}

var seed = maphash.MakeSeed()

// pathDigest stands for the path of a file, in a size that does not grow with the depth.
type pathDigest struct {
	shown string // for messages
	hash  uint64 // of all names in the path
}

func (t pathDigest) child(name string) pathDigest {
	shown := filepath.Join(t.shown, name)
	if len(shown) > maxPath {
		shown = abridgePath(t.shown, name)
	}
	return pathDigest{shown, maphash.Comparable(seed, pathDigest{name, t.hash})}
}

// Survey walks the tree at name, and adds each name in it to count. earlier may be nil.
func (d *Dir) Survey(ctx context.Context, name string, earlier *Survey, count *atomic.Int64) (*Survey, error) {
	top, err := d.statExisting(name)
	if err != nil {
		return nil, err
	}
	s := &Survey{dev: top.Dev, states: map[uint64]uint64{}, links: map[uint64]*links{}}
	top.Ctim = unix.Timespec{} // a Swap changes it
	var walk func(d *Dir, name string, path pathDigest, st *unix.Stat_t) error
	walk = func(d *Dir, name string, path pathDigest, st *unix.Stat_t) error {
		if st.Dev != s.dev {
			return d.pathError("read", name, errors.New("it is another filesystem"))
		}
		defer s.add(path, st, earlier) // after its content, so that Changed rather names a file
		if st.Mode&unix.S_IFMT != unix.S_IFDIR {
			return ctx.Err()
		}
		if d.depth >= maxDepth {
			return d.pathError("read", name, errTooDeep)
		}
		return d.forEachInSubdir(name, st, func(dir *Dir, name string, st *unix.Stat_t) error {
			s.Names++
			count.Add(1)
			return walk(dir, name, path.child(name), st)
		})
	}
	return s, walk(d, name, pathDigest{shown: "."}, top)
}

// forEachInSubdir calls do for each name in the subdirectory that is describes, until do fails.
func (d *Dir) forEachInSubdir(name string, is *unix.Stat_t, do func(*Dir, string, *unix.Stat_t) error) error {
	dir, err := d.openExpectedDir(name, is)
	if err != nil {
		return err
	}
	defer dir.Close()
	names, err := dir.listNames()
	for i := 0; i < len(names) && err == nil; i++ {
		var st *unix.Stat_t
		if st, err = dir.stat(names[i]); err == nil && st != nil {
			err = do(dir, names[i], st)
		}
	}
	return err
}

func (s *Survey) add(path pathDigest, st *unix.Stat_t, earlier *Survey) {
	l := copiedAttrs{st.Mode, st.Uid, st.Gid, st.Rdev, st.Size, st.Mtim}
	if st.Mode&unix.S_IFMT == unix.S_IFDIR {
		l.size = 0
	} else if st.Nlink > 1 {
		if s.links[st.Ino] == nil {
			s.links[st.Ino] = &links{path.shown, uint64(st.Nlink)}
		}
		if s.links[st.Ino].unmet--; s.links[st.Ino].unmet == 0 {
			delete(s.links, st.Ino)
		}
	}
	s.sum += maphash.Comparable(seed, [2]any{path.hash, l})
	s.states[st.Ino] = maphash.Comparable(seed, [2]any{st.Ctim, l})
	if earlier != nil && s.Changed == "" && earlier.states[st.Ino] != s.states[st.Ino] {
		s.Changed = path.shown
	}
}

// Alike reports whether two trees have the same paths with the same types, owners, modes, sizes and
// times of modification, and as many inodes.
func (s *Survey) Alike(other *Survey) bool {
	return s.sum == other.sum && len(s.states) == len(other.states)
}

// LinkedOutside returns a path of each file that also has a name outside the tree.
func (s *Survey) LinkedOutside() (paths []string) {
	for l := range maps.Values(s.links) {
		paths = append(paths, l.path)
	}
	slices.Sort(paths)
	return paths
}

// Writer is a process that has a file open for writing.
type Writer struct {
	PID           int
	Program, Path string
}

// FindWriter looks for a process that has a file of the tree open for writing. It sees only the
// processes of this machine that this user may inspect.
func (s *Survey) FindWriter() (w Writer, found bool) {
	descriptors, _ := filepath.Glob("/proc/[0-9]*/fd/*") // the pattern is well-formed
	for _, fd := range descriptors {
		var st unix.Statx_t
		// The link's own mode shows how the file is open. DONT_SYNC waits for no other filesystem.
		if link, err := os.Lstat(fd); err != nil || link.Mode()&0o200 == 0 ||
			unix.Statx(unix.AT_FDCWD, fd, unix.AT_STATX_DONT_SYNC, unix.STATX_INO, &st) != nil {
			continue
		}
		if _, ours := s.states[st.Ino]; !ours || unix.Mkdev(st.Dev_major, st.Dev_minor) != s.dev {
			continue
		}
		process := filepath.Dir(filepath.Dir(fd))
		program, _ := os.ReadFile(process + "/comm")
		w.PID, _ = strconv.Atoi(filepath.Base(process))
		w.Path, _ = os.Readlink(fd)
		w.Program = strings.TrimSpace(string(program))
		return w, true
	}
	return w, false
}
