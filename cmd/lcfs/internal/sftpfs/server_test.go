package sftpfs

import (
	"context"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pkg/sftp"

	"lcfs/fs"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/test/harness/memnet"
	"lcfs/test/harness/volume"
)

var bg = context.Background()

// laptop is the address of the machine that serves SFTP.
const laptop = "10.0.3.1"

type rig struct {
	*testing.T
	*sftp.Client
	cfg  fs.Config // for further clients
	v    *fs.Volume
	root *fs.Root

	reasons []string
}

func run(t *testing.T, test func(*rig)) {
	memnet.Run(t, func(t *testing.T) {
		r := &rig{T: t, cfg: volume.Create(t)}
		cfg := r.cfg
		cfg.Network, cfg.NoSalvage = memnet.Links(t).NewHost(laptop).Network(), true
		r.v = volume.Open(t, cfg)
		r.root = r.v.Root(bg)
		defer r.connect()()
		test(r)
	})
}

// connect sets the Client.
func (r *rig) connect() (end func()) {
	near, far := net.Pipe()
	ended := make(chan error)
	go func() { ended <- Serve(bg, r.v, far, r.noteReason) }()
	var err error
	r.Client, err = sftp.NewClientPipe(near, near)
	r.must(err)
	return func() { r.must(r.Close(), <-ended) }
}

func (r *rig) noteReason(reason string) { r.reasons = append(r.reasons, reason) }

func (r *rig) must(errs ...error) {
	r.Helper()
	if err := errors.Join(errs...); err != nil {
		r.Fatal(err)
	}
}

func (r *rig) write(path string, flag int, content string) error {
	f, err := r.OpenFile(path, os.O_WRONLY|os.O_CREATE|flag)
	if err != nil {
		return err
	}
	_, err = f.Write([]byte(content))
	return errors.Join(err, f.Close())
}

func (r *rig) want(path, content string) {
	r.Helper()
	if got, err := r.root.ReadFile(path); err != nil || string(got) != content {
		r.Errorf("%s has %q, %v; want %q", path, got, err, content)
	}
}

func TestChanges(t *testing.T) {
	run(t, func(r *rig) {
		then := time.Unix(1e9, 0)
		r.must(r.Mkdir("/d"), r.write("d/a", 0, "aaa"), r.write("d/b", 0, "b"), r.Symlink("a", "d/link"),
			r.Truncate("d/a", 2), r.Chmod("d/a", 0o4600), r.Chtimes("d/a", then, then))
		if is, err := r.Stat("../d/link"); err != nil || is.Size() != 2 || is.Mode() != 0o600 || !is.ModTime().Equal(then) {
			r.Errorf("got %+v, %v", is, err)
		}
		for what, err := range map[string]error{"rename over a file": r.Rename("d/a", "d/b"),
			"rmdir of a file": r.RemoveDirectory("d/b"), "rmdir of a full directory": r.RemoveDirectory("d"),
			"exclusive create": r.write("d/b", os.O_EXCL, "x"),
			"hard link":        r.Link("d/a", "d/hard")} {
			if err == nil {
				r.Errorf("%s is a success", what)
			}
		}
		r.must(r.write("d/b", os.O_APPEND, "+"))
		r.want("d/b", "b+")
		r.must(r.PosixRename("d/a", "d/b"), r.Remove("d/link"))
		r.want("d/b", "aa")
		if _, err := r.Lstat("d/link"); !errors.Is(err, iofs.ErrNotExist) {
			r.Errorf("a removed link: %v", err)
		}
	})
}

// A program that saves through a new file must learn that the file has not got the old owner.
func TestOwnerIsRefused(t *testing.T) {
	run(t, func(r *rig) {
		r.must(r.write("f", 0, "x"))
		f, err := r.OpenFile("f", os.O_WRONLY)
		r.must(err)
		uid, gid := os.Getuid(), os.Getgid()
		r.must(r.Chown("f", uid, gid), f.Chown(uid, gid), f.Chown(-1, gid))
		for i, err := range []error{r.Chown("f", uid+1, gid), r.Chown("f", uid, gid+1), f.Chown(uid+1, -1)} {
			if !errors.Is(err, iofs.ErrPermission) {
				r.Errorf("change %d gives %v", i, err)
			}
		}
		r.must(f.Close())
	})
}

func TestTimesBeyondSFTP(t *testing.T) {
	run(t, func(r *rig) {
		for stored, want := range map[int64]int64{-1: 0, 1 << 32: 1<<32 - 1} {
			r.must(r.root.WriteFile("f", nil, 0o644), r.root.Chtimes("f", time.Time{}, time.Unix(stored, 0)))
			if is, err := r.Stat("f"); err != nil || is.ModTime().Unix() != want {
				r.Errorf("the time %d gives %+v, %v", stored, is, err)
			}
		}
	})
}

func TestLongListing(t *testing.T) {
	run(t, func(r *rig) {
		for i := range 250 {
			r.must(r.root.WriteFile(fmt.Sprint(i), nil, 0o644))
		}
		if all, err := r.ReadDir("/"); err != nil || len(all) != 250 {
			r.Errorf("got %d names, %v", len(all), err)
		}
	})
}

func TestQuota(t *testing.T) {
	run(t, func(r *rig) {
		const quota = 1 << 20
		_, err := r.v.CreateProject(bg, lcfs.RootIno, "p", 0o755, fs.Caller{}, fs.ProjectChange{Bytes: new(int64(quota))})
		room, failed := r.StatVFS("p")
		r.must(err, failed)
		if room.TotalSpace() != quota || room.Favail == 0 || room.Files < room.Ffree {
			r.Errorf("got %+v", room)
		}
		if r.write("p/f", 0, strings.Repeat("x", quota+1)) == nil {
			r.Error("a write past the quota is a success")
		}
		if r.Mkdir("p") == nil || len(r.reasons) != 1 || !strings.Contains(r.reasons[0], "p/f: disk quota") {
			r.Errorf("the reasons are %q", r.reasons)
		}
	})
}

func TestHandleOutlivesName(t *testing.T) {
	run(t, func(r *rig) {
		f, err := r.Create("x")
		r.must(err, r.Rename("x", "moved"), r.write("x", 0, "another"), f.Truncate(2), f.Chmod(0o600))
		is, err := f.Stat()
		if r.must(err, f.Close()); is.Size() != 2 || is.Mode() != 0o600 {
			r.Errorf("fstat gives %v", iofs.FormatFileInfo(is))
		}
		r.want("x", "another")
	})
}

func TestFsync(t *testing.T) {
	run(t, func(r *rig) {
		f, err := r.Create("f")
		r.must(err)
		_, err = f.Write([]byte("x"))
		_, offered := r.HasExtension(fsyncName)
		if r.must(err, f.Sync()); !offered {
			r.Error("no client would ask")
		}
		if _, err := f.WriteAt([]byte("x"), 1<<62); err == nil || f.Sync() == nil {
			r.Error("fsync hides a failed write")
		}
		if f.Close() == nil {
			r.Error("close hides it")
		}
	})
}

// TestDurable cuts the server off just after its answer.
func TestDurable(t *testing.T) {
	for name, end := range map[string]func(*sftp.File) error{"fsync": (*sftp.File).Sync, "close": (*sftp.File).Close} {
		t.Run(name, func(t *testing.T) {
			run(t, func(r *rig) {
				f, err := r.Create("f")
				r.must(err)
				defer f.Close()
				_, err = f.Write([]byte("kept"))
				r.must(err, end(f))
				memnet.Links(r.T).Cut(laptop, "127.0.0.1")
				defer memnet.Links(r.T).EndCuts()
				r.root = volume.Open(r.T, r.cfg).Root(bg)
				r.want("f", "kept")
			})
		})
	}
}

// TestFileEndsWithItsSession ends the session while no byte is pending, as a restore of the masters
// does.
func TestFileEndsWithItsSession(t *testing.T) {
	run(t, func(r *rig) {
		written, err := r.Create("written")
		r.must(err)
		idle, err := r.Create("idle")
		r.must(err)
		_, err = written.Write([]byte("first"))
		r.must(err, written.Sync())
		lock := locks.Lock{Ino: r.v.RootIno(), Range: lcfs.Range{Len: 1}, Write: true}
		r.must(r.v.Files().Lock(bg, lock, false))
		memnet.Links(r.T).Cut(laptop, "127.0.0.1")
		r.must(volume.Open(r.T, r.cfg).Files().Lock(bg, lock, true)) // waits for the end of the silent session
		memnet.Links(r.T).EndCuts()
		time.Sleep(time.Minute)
		r.must(r.v.Files().Unlock(bg, lock)) // the server itself takes no lock
		for _, f := range []*sftp.File{written, idle} {
			_, err = f.Write([]byte("second"))
			r.must(err)
			if err := f.Truncate(100); (err != nil) != (f == written) {
				r.Errorf("a new size for %s gives %v", f.Name(), err)
			}
			if err := f.Close(); (err != nil) != (f == written) {
				r.Errorf("the close of %s returns %v", f.Name(), err)
			}
		}
		r.must(r.write("written", os.O_TRUNC, "again"))
	})
}

// TestClientsShareLosses has another machine take the names of changes that wait during a sleep.
func TestClientsShareLosses(t *testing.T) {
	run(t, func(r *rig) {
		second := *r
		defer second.connect()()
		r.must(r.Mkdir("d"), r.Mkdir("d/first"))
		memnet.Links(r.T).Cut(laptop, "127.0.0.1")
		results := make(chan error)
		go func() { results <- r.Mkdir("d/a") }()
		go func() { results <- second.Mkdir("d/b") }()
		other := volume.Open(r.T, r.cfg)
		r.must(other.Root(bg).WriteFile("d/a", nil, 0o644), other.Root(bg).WriteFile("d/b", nil, 0o644), other.Sync(bg))
		memnet.Links(r.T).EndCuts()
		if one, two := <-results, <-results; one == nil || two == nil {
			r.Errorf("the lost changes give %v and %v", one, two)
		}
		r.must(r.Mkdir("d/later"))
		_ = r.v.Sync(bg) // otherwise Close reports the losses
	})
}

func TestDotsBehindLink(t *testing.T) {
	run(t, func(r *rig) {
		r.must(r.MkdirAll("a/b"), r.Symlink("a/b", "link"), r.write("/../link/../f", 0, "f"))
		r.want("a/f", "f")
		if got, err := r.RealPath("link/../new"); got != "/a/new" {
			r.Errorf("the real path is %q, %v", got, err)
		}
		if r.RemoveDirectory("link/") == nil {
			r.Error("rmdir has followed a link")
		}
	})
}

func TestBrokenConnectionIsNoEnd(t *testing.T) {
	if err := statusOf(fmt.Errorf("read: %w", io.EOF)); errors.Is(err, io.EOF) {
		t.Error("the client would take the error for the end of the file")
	}
}
