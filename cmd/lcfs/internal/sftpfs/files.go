package sftpfs

import (
	"cmp"
	"errors"
	"io"
	iofs "io/fs"
	"math"
	"os"
	"time"

	"github.com/pkg/sftp"

	"lcfs/fs"
)

// file is an open file.
type file struct {
	gate            *gate
	h               *fs.Handle
	writes, appends bool
	failed          error // of a write or a sync
}

// Fileread opens a file for reading.
func (s *server) Fileread(r *sftp.Request) (io.ReaderAt, error) { return s.OpenFile(r) }

// Filewrite opens a file for writing.
func (s *server) Filewrite(r *sftp.Request) (io.WriterAt, error) { return s.OpenFile(r) }

// OpenFile opens a file for both.
func (s *server) OpenFile(r *sftp.Request) (sftp.WriterAtReaderAt, error) {
	p, flag, perm := r.Pflags(), os.O_RDONLY, iofs.FileMode(0o666)
	for bit, isSet := range map[int]bool{os.O_RDWR: p.Write || p.Append, os.O_CREATE: p.Creat, os.O_TRUNC: p.Trunc,
		os.O_EXCL: p.Excl, os.O_APPEND: p.Append} {
		if isSet {
			flag |= bit
		}
	}
	if a := r.Attributes(); a != nil && r.AttrFlags().Permissions {
		perm = a.FileMode().Perm()
	}
	h, err := s.root.OpenFile(s.path(), flag, perm)
	if err != nil {
		return nil, statusOf(err)
	}
	s.opened = &file{gate: s.gate, h: h, writes: flag != os.O_RDONLY, appends: p.Append}
	return s.opened, nil
}

func (f *file) ReadAt(p []byte, off int64) (int, error) {
	if f.gate.current.kind != typeRead {
		return 0, sftp.ErrSSHFxPermissionDenied
	}
	n, err := f.h.ReadAt(p, off)
	return n, statusOf(err)
}

// WriteAt refuses all writes after one has failed. The client has sent them ahead, and they would
// leave a hole below the size, at which the client resumes.
func (f *file) WriteAt(p []byte, off int64) (n int, err error) {
	switch {
	case f.gate.current.kind != typeWrite:
		return 0, sftp.ErrSSHFxPermissionDenied
	case f.failed != nil:
	case f.appends:
		n, f.failed = f.h.Write(p)
	default:
		n, f.failed = f.h.WriteAt(p, off)
	}
	return n, statusOf(f.failed)
}

// sync repeats the error of a write, for a client that has not waited for that answer. f is nil for
// a directory, whose changes are durable already.
func (f *file) sync() error {
	if f == nil || !f.writes {
		return nil
	}
	f.failed = cmp.Or(f.failed, f.h.Sync()) // the volume reports a loss only once
	return statusOf(f.failed)
}

// TransferError names a file that was still open for writing when its client went away.
func (f *file) TransferError(error) {
	if f.writes {
		f.gate.report(f.h.Name() + " may be incomplete, as its upload was interrupted; transfer it again")
	}
}

// Close makes the file durable.
func (f *file) Close() error { return cmp.Or(f.sync(), statusOf(f.h.Close())) }

// Filelist opens a directory, or describes a file.
func (s *server) Filelist(r *sftp.Request) (sftp.ListerAt, error) {
	if r.Method != "List" {
		f, err := s.findFile(typeFstat)
		if err != nil {
			return nil, err
		}
		return listOne(f.Stat())
	}
	h, err := s.root.Open(s.path() + "/")
	if err != nil {
		return nil, statusOf(err)
	}
	return directory{h}, nil
}

// Lstat describes a file or a link.
func (s *server) Lstat(*sftp.Request) (sftp.ListerAt, error) {
	return listOne(s.root.Lstat(s.path()))
}

// Readlink returns the target of a link.
func (s *server) Readlink(string) (string, error) {
	target, err := s.root.Readlink(s.path())
	return target, statusOf(err)
}

func listOne(info iofs.FileInfo, err error) (sftp.ListerAt, error) {
	if err != nil {
		return nil, statusOf(err)
	}
	return fileInfo{info}, nil
}

// fileInfo describes a file to the client, with the same owner on all systems.
type fileInfo struct{ iofs.FileInfo }

func (i fileInfo) Uid() uint32 {
	uid, _ := fs.OwnerOf(i.FileInfo)
	return uid
}

func (i fileInfo) Gid() uint32 {
	_, gid := fs.OwnerOf(i.FileInfo)
	return gid
}

// ModTime stays within the 32 bits of SFTP, which would turn 1969 into 2106.
func (i fileInfo) ModTime() time.Time {
	return time.Unix(min(max(i.FileInfo.ModTime().Unix(), 0), math.MaxUint32), 0)
}

// ListAt lists the file itself.
func (i fileInfo) ListAt(page []iofs.FileInfo, _ int64) (int, error) {
	return copy(page, []iofs.FileInfo{i}), nil
}

// directory is an open directory.
type directory struct{ h *fs.Handle }

// ListAt ignores the offset: package sftp asks for the pages in their order.
func (d directory) ListAt(page []iofs.FileInfo, _ int64) (n int, err error) {
	for n == 0 && err == nil {
		var entries []iofs.DirEntry
		entries, err = d.h.ReadDir(len(page))
		for _, e := range entries {
			if info, err := e.Info(); err == nil {
				page[n], n = fileInfo{info}, n+1
			} else if !errors.Is(err, iofs.ErrNotExist) {
				return 0, statusOf(err)
			}
		}
	}
	return n, statusOf(err)
}

func (d directory) Close() error { return statusOf(d.h.Close()) }
