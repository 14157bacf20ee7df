package treecopy

import (
	"context"
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"lcfs/internal/filecmp"
)

// ownBits are the bits of an inode number that a file has in the present and in every snapshot.
const ownBits = 1<<48 - 1

// Comparisons remembers which pairs of files had the same bytes, so that a real run does not read
// them again after the dry run.
type Comparisons map[[2]version]bool

// version is a file between two changes. No program can set the time of change.
type version struct {
	inode
	changed unix.Timespec
}

func versionOf(st *unix.Stat_t) version { return version{inode{st.Dev, st.Ino}, st.Ctim} }

// hasSameContent reports whether the present file has the same content as the file in the snapshot.
// A regular file must also have the same time of modification.
func (r *Restorer) hasSameContent(ctx context.Context, from, is sourceFile) bool {
	if from.Mode&unix.S_IFMT != is.Mode&unix.S_IFMT || from.Size != is.Size || from.Rdev != is.Rdev {
		return false
	}
	switch from.Mode & unix.S_IFMT {
	case unix.S_IFREG:
		untouched := from.Ino&ownBits == is.Ino&ownBits && from.Ctim == is.Ctim
		return from.Mtim == is.Mtim && (untouched || is.Size == 0 || r.hasSameBytes(ctx, from, is))
	case unix.S_IFLNK:
		a, err := os.Readlink(from.dir.procPath(from.name))
		b, other := os.Readlink(is.dir.procPath(is.name))
		return err == nil && other == nil && a == b
	}
	return true
}

// hasSameBytes compares two regular files of one size. A file that cannot be read counts as
// different: the Restorer then keeps both.
func (r *Restorer) hasSameBytes(ctx context.Context, from, is sourceFile) bool {
	pair := [2]version{versionOf(from.Stat_t), versionOf(is.Stat_t)}
	if equal, known := r.Compared[pair]; known {
		return equal
	}
	var files [2]filecmp.File
	for i, p := range []sourceFile{from, is} {
		f, err := p.dir.openExpectedFile(p.name, p.Stat_t, unix.O_RDONLY)
		if err != nil {
			return false
		}
		defer f.Close()
		files[i] = sparseFile{f}
	}
	equal, err := filecmp.Equal(ctx, files, is.Size)
	if err == nil && r.Compared != nil {
		r.Compared[pair] = equal
	}
	return equal
}

// sparseFile implements filecmp.File.
type sparseFile struct{ f *os.File }

func (s sparseFile) Read(_ context.Context, off int64, dst []byte) (int, error) {
	n, err := s.f.ReadAt(dst, off)
	if errors.Is(err, io.EOF) {
		return n, nil
	}
	return n, err
}

func (s sparseFile) SeekData(_ context.Context, off int64) (int64, bool, error) {
	data, err := s.f.Seek(off, unix.SEEK_DATA)
	if errors.Is(err, unix.ENXIO) {
		return 0, false, nil
	}
	return data, err == nil, err
}
