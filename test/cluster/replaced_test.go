package cluster

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

func openUntilEnd(t *testing.T, path string, flags int) *os.File {
	t.Helper()
	f, err := os.OpenFile(path, flags|unix.O_NOFOLLOW, 0)
	must(t, err)
	t.Cleanup(func() { f.Close() })
	return f
}

// promiseReplaced changes inodes that another mount has replaced after their lookup. A descriptor
// with O_PATH stands for a call that has got past its lookup. The replacing mount keeps the inodes
// open, so that the test does not depend on the time for which they live on.
func promiseReplaced(t *testing.T, here, there string) {
	for name, create := range map[string]func(path string) error{
		"file":      func(path string) error { return os.WriteFile(path, []byte("text"), 0o644) },
		"link":      func(path string) error { return os.Symlink("file", path) },
		"directory": func(path string) error { return os.Mkdir(path, 0o755) },
	} {
		must(t, errors.Join(create(here+"/"+name), create(here+"/next")))
		old := openUntilEnd(t, there+"/"+name, unix.O_PATH)
		openUntilEnd(t, here+"/"+name, map[string]int{"link": unix.O_PATH}[name])
		must(t, unix.Rename(here+"/next", here+"/"+name))

		path := procPath(old)
		results := map[string]error{
			"chown":       unix.Chown(path, 7, 7),
			"utimes":      unix.Utimes(path, []unix.Timeval{{Sec: 1}, {Sec: 1}}),
			"setxattr":    unix.Setxattr(path, "trusted.a", []byte("a"), 0),
			"removexattr": unix.Removexattr(path, "trusted.a"),
		}
		if name == "file" {
			results["chmod"] = unix.Chmod(path, 0o600)
			results["truncate"] = unix.Truncate(path, 1)
			results["setfacl"] = unix.Setxattr(path, accessList, encodeAccessList(unix.R_OK), 0)
			_, results["open"] = os.ReadFile(path)
		}
		for call, err := range results {
			if err != nil {
				t.Errorf("%s of the replaced %s: %v", call, name, err)
			}
		}
		err := unix.Linkat(unix.AT_FDCWD, path, unix.AT_FDCWD, there+"/back", unix.AT_SYMLINK_FOLLOW)
		if name != "directory" && err != unix.ENOENT {
			t.Errorf("link of the replaced %s by its descriptor: %v, want ENOENT", name, err)
		}
		var before, after unix.Stat_t
		must(t, errors.Join(unix.Stat(path, &before), unix.Lstat(here+"/"+name, &after)))
		if before.Uid != 7 || after.Uid == 7 {
			t.Errorf("the old %s has the owner %d, and the new one %d", name, before.Uid, after.Uid)
		}
	}
}

// TestLinkBesideReplace has another mount replace the source of a link after its lookup. The path
// of the new name leads through a third mount, which stands still meanwhile.
func TestLinkBesideReplace(t *testing.T) {
	c := New(t, Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 3, Faults: true})
	here, there := c.Mounts[0]+"/dir", c.Mounts[1]+"/dir"
	must(t, errors.Join(os.Mkdir(here, 0o755), os.Symlink(there, c.Mounts[0]+"/door"),
		os.WriteFile(here+"/name", []byte("old"), 0o644), os.WriteFile(here+"/next", []byte("new"), 0o644)))
	openUntilEnd(t, here+"/name", unix.O_RDONLY)
	c.ArmStall(t, "fuse.name.door")
	linked := make(chan error, 1)
	go func() { linked <- unix.Link(there+"/name", c.Mounts[2]+"/door/copy") }()
	pid := c.AwaitStall(t, "fuse.name.door")
	must(t, errors.Join(os.Rename(here+"/next", here+"/name"), unix.Kill(pid, unix.SIGCONT)))
	must(t, <-linked)
	if got, err := os.ReadFile(here + "/copy"); string(got) != "new" {
		t.Errorf("the link has %q, %v", got, err)
	}
}

const (
	accessList = "system.posix_acl_access"
	listedUser = 1001
)

// encodeAccessList returns a list that gives listedUser these rights. All such lists have one mode.
func encodeAccessList(rights uint32) []byte {
	const version, owner, user, group, mask, others, noID = 2, 1, 2, 4, 16, 32, 1<<32 - 1
	b := binary.LittleEndian.AppendUint32(nil, version)
	for _, e := range [][3]uint32{{owner, 6, noID}, {user, rights, listedUser}, {group, 0, noID}, {mask, 6, noID},
		{others, 0, noID}} {
		b = binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(b, e[0]|e[1]<<16), e[2])
	}
	return b
}

// truncateAsListedUser truncates a file through its link in /proc.
func truncateAsListedUser(f *os.File) error {
	result := make(chan error)
	go func() {
		runtime.LockOSThread() // and never unlocks it: the thread ends with this function
		_, _ = unix.Setfsgid(listedUser), unix.Setfsuid(listedUser)
		result <- unix.Truncate(procPath(f), 0)
	}()
	return <-result
}

// TestChangedAccessList has another mount withdraw a user's right to write to files, and move them.
// The kernel then gets their attributes with a new name. Such an answer does not make it drop the
// access control lists that it has.
func TestChangedAccessList(t *testing.T) {
	c := New(t, Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 2})
	ways := map[string]func(dir string) error{
		"lookup":  func(dir string) error { return unix.Lstat(dir+"/new", new(unix.Stat_t)) },
		"listing": func(dir string) error { _, err := os.ReadDir(dir); return err },
	}
	held := map[string]*os.File{}
	for way := range ways {
		here, there := c.Mounts[0]+"/"+way, c.Mounts[1]+"/"+way
		must(t, errors.Join(os.Mkdir(there, 0o755), os.WriteFile(there+"/old", nil, 0o600),
			unix.Setxattr(there+"/old", accessList, encodeAccessList(unix.R_OK|unix.W_OK), 0)))
		held[way] = openUntilEnd(t, here+"/old", unix.O_PATH)
		must(t, truncateAsListedUser(held[way]))
		_, err := unix.Getxattr(procPath(held[way]), accessList, nil) // the kernel keeps the list
		must(t, errors.Join(err, unix.Setxattr(there+"/old", accessList, encodeAccessList(unix.R_OK), 0),
			os.Rename(there+"/old", there+"/new")))
	}
	c.MustRun(t, "umount", c.Mounts[1])
	Wait(t, "the volume lease, under which the kernel may cache attributes", func() error {
		s, err := c.Status()
		if err == nil && (len(s.Sessions) != 1 || !s.Sessions[0].VolumeLease) {
			err = fmt.Errorf("the sessions are %+v", s.Sessions)
		}
		return err
	})
	for way, findName := range ways {
		must(t, findName(c.Mounts[0]+"/"+way))
		if err := truncateAsListedUser(held[way]); err != unix.EACCES {
			t.Errorf("truncate after a %s: %v, want EACCES", way, err)
		}
	}
}
