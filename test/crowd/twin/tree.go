package twin

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// entry is a name in the twin's directory or below it.
type entry struct {
	path        string
	kind        uint32 // such as S_IFDIR
	ino, parent uint64
}

// walkTree visits a directory and everything below it, in the order of the names. The directory
// itself has the path ".".
func walkTree(root string, visit func(path string, st *unix.Stat_t) error) error {
	return filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		var st unix.Stat_t
		if err == nil {
			err = unix.Lstat(path, &st)
		}
		if path, _ = filepath.Rel(root, path); err == nil {
			err = visit(path, &st)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		return nil
	})
}

// readTree reads twin.tree again.
func (t *twin) readTree() {
	t.tree = t.tree[:0]
	inodes := map[string]uint64{}
	t.must(walkTree(t.Local, func(path string, st *unix.Stat_t) error {
		if inodes[path] = st.Ino; path != "." {
			t.tree = append(t.tree, entry{path, st.Mode & unix.S_IFMT, st.Ino, inodes[filepath.Dir(path)]})
		}
		return nil
	}))
}

// compareTrees compares all names, attributes and contents, and which names share an inode.
func (t *twin) compareTrees() {
	t.becomeRoot()
	t.compareResults("the tree", func(s *side) (any, error) {
		var lines []string
		first := map[uint64]string{}
		err := walkTree(s.root, func(path string, st *unix.Stat_t) error {
			x := target{name: path}
			content, err := describeContent(s.path(x), st)
			xattrs, xattrErr := s.describeXattrs(x)
			lines = append(lines, fmt.Sprint(x, " ", s.describeAttrs(st), " ", content, " ", xattrs, " ", first[st.Ino]))
			if first[st.Ino] == "" {
				first[st.Ino] = "same as " + x.String()
			}
			return errors.Join(err, xattrErr)
		})
		return strings.Join(lines, "\n"), err
	})
}

func describeContent(path string, st *unix.Stat_t) (string, error) {
	switch st.Mode & unix.S_IFMT {
	case unix.S_IFLNK:
		return os.Readlink(path)
	case unix.S_IFREG:
		b, err := os.ReadFile(path)
		return describeBytes(b), err
	}
	return "", nil
}

func describeBytes(b []byte) string {
	zeros := 0
	for _, c := range b {
		if c == 0 {
			zeros++
		}
	}
	return fmt.Sprintf("%d bytes, %d zeros, crc %08x", len(b), zeros, crc32.ChecksumIEEE(b))
}

// describeAttrs returns the attributes that POSIX defines for all filesystems alike.
func (f *filesystem) describeAttrs(st *unix.Stat_t) string {
	text := fmt.Sprintf("mode %o links %d owner %d:%d device %x atime %s", st.Mode, st.Nlink, st.Uid, st.Gid, st.Rdev,
		describeTime(st.Atim))
	if !f.stored[st.Ino] {
		text += " mtime " + describeTime(st.Mtim)
	}
	if st.Mode&unix.S_IFMT != unix.S_IFDIR {
		text += fmt.Sprint(" size ", st.Size)
	}
	return text
}

// longAgo is later than the times that the twin sets, and earlier than those from the clock.
var longAgo = time.Date(2002, 1, 1, 0, 0, 0, 0, time.UTC)

func describeTime(at unix.Timespec) string {
	if time.Unix(at.Unix()).After(longAgo) {
		return "recent"
	}
	return fmt.Sprintf("%d.%09d", at.Sec, at.Nsec)
}

// describeNames lists an open directory from its start, with the type of each name.
func describeNames(fd int) (string, error) {
	if _, err := unix.Seek(fd, 0, unix.SEEK_SET); err != nil {
		return "", err
	}
	var all []string
	b := make([]byte, 512) // so that a listing takes several calls
	for {
		n, err := unix.Getdents(fd, b)
		if n <= 0 {
			slices.Sort(all)
			return strings.Join(all, " "), err
		}
		for rest := b[:n]; len(rest) > 0; {
			var e unix.Dirent
			copy(unsafe.Slice((*byte)(unsafe.Pointer(&e)), unsafe.Sizeof(e)), rest)
			all = append(all, fmt.Sprintf("%.8s:%d", unix.ByteSliceToString(rest[unsafe.Offsetof(e.Name):]), e.Type))
			rest = rest[e.Reclen:]
		}
	}
}
