package treecopy

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"maps"
	"os"

	"golang.org/x/sys/unix"

	"lcfs/internal/filecmp"
)

// ownBits are the bits of an inode number that a file has in the present and in every snapshot.
const ownBits = 1<<48 - 1

// version is a file between two changes. No program can set the time of change.
type version struct {
	inode
	changed unix.Timespec
}

func versionOf(st *unix.Stat_t) version { return version{inodeOf(st), st.Ctim} }

// isOriginal reports whether a present file is the inode that the snapshot has.
func isOriginal(was, is *unix.Stat_t) bool { return was.Ino&ownBits == is.Ino&ownBits }

// compareContent returns a difference between a file in the snapshot and a present one, or "". Only
// a regular file must have the same time of modification.
func (r *Restorer) compareContent(ctx context.Context, from, is sourceFile) string {
	switch kind := from.Mode & unix.S_IFMT; {
	case kind != is.Mode&unix.S_IFMT || from.Rdev != is.Rdev:
		return "its type differs"
	case kind == unix.S_IFLNK:
		a, err := os.Readlink(from.dir.procPath(from.name))
		if b, other := os.Readlink(is.dir.procPath(is.name)); err != nil || other != nil || a != b {
			return "its target differs"
		}
	case kind != unix.S_IFREG:
	case from.Size != is.Size:
		return "its size differs"
	case from.Mtim != is.Mtim:
		return "its time of modification differs"
	case is.Size > 0 && !sharesBytes(from, is) && !r.hasSameBytes(ctx, from, is):
		return "its bytes differ, or cannot be read"
	}
	return ""
}

// sharesBytes reports whether the mount finds the same stored bytes in two files of one size.
func sharesBytes(from, is sourceFile) bool {
	name, untouched := filecmp.ExtentsDigest, isOriginal(from.Stat_t, is.Stat_t) && from.Ctim == is.Ctim
	if untouched {
		name = filecmp.RowsDigest
	}
	var digests [2][sha256.Size]byte
	for i, f := range []sourceFile{from, is} {
		if _, err := unix.Lgetxattr(f.dir.procPath(f.name), name, digests[i][:]); err != nil {
			return false
		}
	}
	return digests[0] == digests[1]
}

// hasSameBytes reads two regular files of one size, once for each pair of versions. A file that
// cannot be read counts as different: the Restorer then keeps both.
func (r *Restorer) hasSameBytes(ctx context.Context, from, is sourceFile) bool {
	pair := [2]version{versionOf(from.Stat_t), versionOf(is.Stat_t)}
	if r.equal[pair] {
		return true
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
	if r.equal == nil {
		r.equal = map[[2]version]bool{}
	}
	r.equal[pair] = equal && err == nil
	return r.equal[pair]
}

// comparePermissions returns a difference in the owners, modes or extended attributes, or "".
func comparePermissions(from, is sourceFile) (string, error) {
	if from.Uid != is.Uid || from.Gid != is.Gid {
		return "its owner or group differs", nil
	}
	if from.Mode != is.Mode {
		return "its mode differs", nil
	}
	was, err := readXattrs(from)
	if err != nil {
		return "", err
	}
	now, err := readXattrs(is)
	if err != nil || maps.Equal(was, now) {
		return "", err
	}
	return "its access control lists or extended attributes differ", nil
}

func readXattrs(f sourceFile) (map[string]string, error) {
	opened, err := f.dir.openExpectedFile(f.name, f.Stat_t, unix.O_PATH)
	if err != nil {
		return nil, err
	}
	defer opened.Close()
	all := map[string]string{}
	names, err := listXattrs(procFDPath(opened))
	for i := 0; i < len(names) && err == nil; i++ {
		var value []byte
		value, err = Xattr(procFDPath(opened), names[i])
		all[names[i]] = string(value)
	}
	return all, f.dir.pathError("read attributes of", f.name, err)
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
