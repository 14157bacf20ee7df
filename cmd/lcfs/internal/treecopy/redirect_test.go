package treecopy

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// TestSourceExchanged exchanges a source with another file after root has examined it. No copy may
// get an attribute or the target of the other file.
func TestSourceExchanged(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can give attributes to links and pipes")
	}
	const secret = "trusted.secret"
	for kind, create := range map[string]func(path string) error{
		"directory": func(path string) error { return os.MkdirAll(path+"/taken", 0o755) },
		"link":      func(path string) error { return os.Symlink(path, path) },
		"pipe":      func(path string) error { return unix.Mkfifo(path, 0o644) },
		"restored":  func(path string) error { return os.WriteFile(path, nil, 0o644) },
	} {
		t.Run(kind, func(t *testing.T) {
			from, to := t.TempDir(), t.TempDir()
			must(t, errors.Join(create(from+"/mine"), create(from+"/closed")))
			if err := unix.Lsetxattr(from+"/closed", secret, []byte("x"), 0); err != nil {
				t.Skip(err)
			}
			source, target := openDir(t, from), openDir(t, to)
			st, err := source.statExisting("mine")
			must(t, err)
			mine := sourceFile{dir: source, name: "mine", Stat_t: st}
			exchange := func(error) {
				must(t, unix.Renameat2(source.Fd(), "mine", source.Fd(), "closed", unix.RENAME_EXCHANGE))
			}
			c := NewCopier(exchange)
			switch kind {
			case "directory": // the taken name fails between the content and the attributes
				must(t, create(to+"/copy"))
				must(t, c.copyDirContent(t.Context(), mine, openDir(t, to+"/copy"), true))
			case "restored":
				must(t, create(to+"/mine"))
				is, err := target.statExisting("mine")
				must(t, err)
				exchange(nil)
				_ = matchPermissions(mine, sourceFile{dir: target, name: "mine", Stat_t: is})
				must(t, os.Rename(to+"/mine", to+"/copy"))
			default:
				must(t, c.Copy(t.Context(), source, "closed", target, "closed"))
				_, err := unix.Lgetxattr(to+"/closed", secret, nil) // a file's own attribute is copied
				must(t, err)
				exchange(nil)
				_ = c.copyEntry(t.Context(), mine, target, "copy", true)
			}
			if _, err := unix.Lgetxattr(to+"/copy", secret, nil); err == nil {
				t.Error("the copy has an attribute of the other file")
			}
			if leads, _ := os.Readlink(to + "/copy"); leads == from+"/closed" {
				t.Error("the copy has the target of the other link")
			}
		})
	}
}

// TestLinkRedirected lets the path of a first copy lead to a closed file. That file must not get a
// second name, not even for a moment, in which the directory's owner could keep it.
func TestLinkRedirected(t *testing.T) {
	from, to, closed := t.TempDir(), t.TempDir(), t.TempDir()
	must(t, errors.Join(os.WriteFile(from+"/a", nil, 0o644), os.Link(from+"/a", from+"/b"),
		os.WriteFile(closed+"/a", []byte("closed"), 0o644), os.Mkdir(to+"/sub", 0o755)))
	c := NewCopier(func(err error) { t.Error(err) })
	must(t, c.Copy(t.Context(), openDir(t, from), "a", openDir(t, to+"/sub"), "a"))
	must(t, errors.Join(os.Rename(to+"/sub", to+"/moved"), os.Symlink(closed, to+"/sub")))

	events, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	must(t, err)
	defer unix.Close(events)
	_, err = unix.InotifyAddWatch(events, closed+"/a", unix.IN_ATTRIB) // a new link causes this event
	must(t, err)
	must(t, c.Copy(t.Context(), openDir(t, from), "b", openDir(t, to), "b"))
	if n, _ := unix.Read(events, make([]byte, 4096)); n > 0 {
		t.Error("the closed file has had a name in the user's directory")
	}
}
