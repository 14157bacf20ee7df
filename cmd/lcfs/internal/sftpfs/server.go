package sftpfs

import (
	"cmp"
	"context"
	"errors"
	"io"
	iofs "io/fs"
	"math"
	"os"
	"path"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/pkg/sftp"

	"lcfs/fs"
	"lcfs/pkg/lcfs"
)

// maxRead is the most bytes in one answer. OpenSSH takes packets of 256 KiB.
const maxRead = 255 << 10

// leaveOutHardLinks keeps the server from offering them.
var leaveOutHardLinks = sync.OnceValue(func() error {
	return sftp.SetSFTPExtensions("posix-rename@openssh.com", "statvfs@openssh.com")
})

// Serve answers the requests of a client until the client closes conn, or ctx ends. The caller
// closes conn afterwards. report gets the reason of each request that fails without a status of its
// own, as some clients show only "Failure". Several calls may share a volume.
func Serve(ctx context.Context, v *fs.Volume, conn io.ReadWriter, report func(reason string)) error {
	if err := leaveOutHardLinks(); err != nil {
		return err
	}
	s := &server{gate: newGate(report), ctx: ctx, volume: v, root: v.Root(ctx)}
	defer context.AfterFunc(ctx, func() {
		s.in.finish(ctx.Err())
		s.out.finish(ctx.Err())
	})()
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		_, err := io.CopyBuffer(struct{ io.Writer }{conn}, s.out, make([]byte, maxPacket))
		s.out.finish(err)
	}()
	go func() { // a read of the standard input may end only with the process
		_, err := io.CopyBuffer(s.in, struct{ io.Reader }{conn}, make([]byte, maxPacket))
		s.in.finish(cmp.Or(err, io.EOF))
	}()
	handlers := sftp.Handlers{FileGet: s, FilePut: s, FileCmd: s, FileList: s}
	err := sftp.NewRequestServer(s.gate, handlers, sftp.WithRSMaxTxPacket(maxRead)).Serve()
	s.in.finish(io.EOF)
	s.out.finish(io.EOF)
	select {
	case <-sent:
	case <-ctx.Done():
		return ctx.Err()
	}
	if err == io.EOF { // the client has ended
		return nil
	}
	return err
}

type server struct {
	*gate
	ctx    context.Context
	volume *fs.Volume
	root   *fs.Root
}

// trimPath returns the Root's path for a client's. The top is its own parent.
func trimPath(path string) string {
	for {
		name, rest, _ := strings.Cut(path, "/")
		if path == "" || name != "" && name != "." && name != ".." {
			return cmp.Or(path, ".")
		}
		path = rest
	}
}

// path returns the first path of the current request.
func (s *server) path() string { return trimPath(s.current.first) }

// name is path for a request that removes or renames. A slash behind a link must not lead to the
// link's target.
func (s *server) name() string { return strings.TrimRight(s.path(), "/") }

// RealPath returns the absolute form of a path, without links. The path need not exist.
func (s *server) RealPath(p string) (string, error) {
	const maxLinks = 40
	resolved, rest := "/", strings.Split(p, "/")
	for links := 0; len(rest) > 0; {
		next := path.Join(resolved, rest[0])
		link, err := s.root.Readlink(trimPath(next))
		switch rest = rest[1:]; {
		case err == nil && (links == maxLinks || path.IsAbs(link)):
			return "", sftp.ErrSSHFxPermissionDenied
		case err == nil:
			links, rest = links+1, append(strings.Split(link, "/"), rest...)
		case errors.Is(err, syscall.EINVAL), errors.Is(err, iofs.ErrNotExist): // no link
			resolved = next
		default:
			return "", statusOf(err)
		}
	}
	return resolved, nil
}

// statusOf returns the error that package sftp should send. That package would take each error
// that wraps io.EOF, such as a broken connection, for the end of the file.
func statusOf(err error) error {
	switch {
	case err == nil || err == io.EOF:
		return err
	case errors.Is(err, iofs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		return sftp.ErrSSHFxNoSuchFile
	case errors.Is(err, iofs.ErrPermission), errors.Is(err, syscall.EROFS):
		return sftp.ErrSSHFxPermissionDenied
	case errors.Is(err, context.Canceled):
		return sftp.ErrSSHFxConnectionLost
	case errors.Is(err, syscall.EXDEV):
		return errors.New(err.Error() + ": the border of a project lies between the names; use 'lcfs mv', or copy")
	case errors.Is(err, syscall.ESTALE):
		return errors.New(err.Error() + ": the session has ended, or the file is deleted; transfer it again")
	}
	return errors.New(err.Error())
}

// Filecmd makes a durable change of names or attributes.
func (s *server) Filecmd(r *sftp.Request) error {
	switch {
	case s.current.extension == fsyncName:
		return s.handles[s.current.first].sync()
	case r.Method == "Setstat":
		return s.changeAttrs(r)
	case r.Method == "Link":
		return sftp.ErrSSHFxOpUnsupported
	}
	return s.persist(func() error { return s.changeName(r.Method) })
}

// PosixRename replaces its target.
func (s *server) PosixRename(*sftp.Request) error {
	return s.persist(func() error { return s.root.Rename(s.name(), trimPath(s.current.second())) })
}

// persist returns the status of a change, after it has made the change durable.
func (s *server) persist(change func() error, files ...lcfs.Ino) error {
	return statusOf(s.volume.PersistChange(s.ctx, change, files...))
}

func (s *server) changeName(method string) error {
	switch method {
	case "Mkdir":
		mode, found := s.current.findPermissions()
		if !found {
			mode = 0o777
		}
		err := s.root.Mkdir(s.path(), iofs.FileMode(mode).Perm())
		s.current.isProbe = errors.Is(err, iofs.ErrExist) // uploads try to make each directory
		return err
	case "Symlink": // the target comes first, as in OpenSSH
		return s.root.Symlink(s.current.first, trimPath(s.current.second()))
	case "Rename":
		return s.root.RenameNoReplace(s.name(), trimPath(s.current.second()))
	case "Remove", "Rmdir":
		return s.remove(s.name(), method == "Rmdir")
	}
	return errors.ErrUnsupported
}

func (s *server) changeAttrs(r *sftp.Request) error {
	a := r.Attributes()
	if a == nil {
		return sftp.ErrSSHFxBadMessage
	}
	f, err := s.findFile(typeFsetstat)
	if err != nil {
		return err
	}
	// After a failed upload, scp sets the size of the confirmed writes. Lost ones would become
	// zeros, behind which the next upload resumes.
	if s.current.kind == typeFsetstat {
		if err := s.handles[s.current.first].sync(); err != nil {
			return err
		}
	}
	old, err := f.Stat()
	if err != nil {
		return statusOf(err)
	}
	if r.AttrFlags().UidGid && !keepsOwner(old, a) {
		return sftp.ErrSSHFxPermissionDenied
	}
	return s.persist(func() error { return setAttrs(f, old, r.AttrFlags(), a) }, fs.AttrOf(old).Ino)
}

func (s *server) remove(path string, wantsDir bool) error {
	switch info, err := s.root.Lstat(path); {
	case err != nil:
		return err
	case info.IsDir() && !wantsDir:
		return errors.New("remove " + path + ": is a directory")
	case !info.IsDir() && wantsDir:
		return errors.New("remove " + path + ": not a directory")
	}
	return s.root.Remove(path)
}

// An inode is an open file, or a path.
type inode interface {
	Stat() (iofs.FileInfo, error)
	Truncate(size int64) error
	Chmod(iofs.FileMode) error
	Chtimes(accessed, modified time.Time) error
}

// findFile returns the file of the current request, which has a handle if it is of this type.
func (s *server) findFile(withHandle byte) (inode, error) {
	if s.current.kind != withHandle {
		return named{s.root, s.path()}, nil
	}
	if f := s.handles[s.current.first]; f != nil {
		return f.h, nil
	}
	return nil, sftp.ErrSSHFxOpUnsupported // a directory, as in OpenSSH
}

// named is the inode at a path.
type named struct {
	root *fs.Root
	path string
}

func (n named) Stat() (iofs.FileInfo, error)   { return n.root.Stat(n.path) }
func (n named) Chmod(mode iofs.FileMode) error { return n.root.Chmod(n.path, mode) }
func (n named) Chtimes(a, m time.Time) error   { return n.root.Chtimes(n.path, a, m) }

func (n named) Truncate(size int64) error {
	h, err := n.root.OpenFile(n.path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return cmp.Or(h.Truncate(size), h.Close())
}

// keepsOwner reports whether a file has the asked owner and group. The server changes neither: the
// numbers of a laptop mean nothing in the volume. After a refusal, an editor saves in place.
func keepsOwner(file iofs.FileInfo, asked *sftp.FileStat) bool {
	uid, gid := fs.OwnerOf(file)
	stays := func(asked, is uint32) bool { return asked == is || asked == math.MaxUint32 } // as in chown(2)
	return stays(asked.UID, uid) && stays(asked.GID, gid)
}

// setAttrs sets no set-ID bits, and keeps that of a directory's group, as chmod(1) does.
func setAttrs(f inode, old iofs.FileInfo, has sftp.FileAttrFlags, a *sftp.FileStat) (err error) {
	if has.Size {
		err = f.Truncate(int64(a.Size))
	}
	if mode := a.FileMode() & (iofs.ModePerm | iofs.ModeSticky); err == nil && has.Permissions {
		if old.IsDir() {
			mode |= old.Mode() & iofs.ModeSetgid
		}
		err = f.Chmod(mode)
	}
	if err == nil && has.Acmodtime {
		err = f.Chtimes(time.Unix(int64(a.Atime), 0), time.Unix(int64(a.Mtime), 0))
	}
	return err
}

// StatVFS answers with the room of the path's project.
func (s *server) StatVFS(*sftp.Request) (*sftp.StatVFS, error) {
	const unit = 4096
	info, err := s.root.Stat(s.path())
	if err != nil {
		return nil, statusOf(err)
	}
	room, err := s.volume.Files().StatFSOf(s.ctx, fs.AttrOf(info).Ino)
	if err != nil {
		return nil, statusOf(err)
	}
	freeInodes := uint64(1 << 40) // as in a mount; restic takes 0 for a full disk
	if room.FreeInodes != nil {
		freeInodes = *room.FreeInodes
	}
	return &sftp.StatVFS{Bsize: unit, Frsize: unit, Blocks: room.Capacity / unit, Bfree: room.Free / unit,
		Bavail: room.Available / unit, Files: room.Inodes + freeInodes, Ffree: freeInodes, Favail: freeInodes,
		Namemax: lcfs.MaxName}, nil
}
