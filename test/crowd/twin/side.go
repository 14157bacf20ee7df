package twin

import (
	"fmt"
	"runtime"
	"runtime/debug"

	"golang.org/x/sys/unix"
)

// slots is the number of descriptors that the twin holds in each mount.
const slots = 6

// pair is a mount and its local counterpart. Both sides hold the same objects.
type pair struct {
	point        string // of the mount
	local, mount *side
	held         [slots]object
	cwd          object
	mappings     [2]mapping
}

// filesystem is the local filesystem or the volume.
type filesystem struct {
	// stored has the inodes that were changed through a mapping. Their mtime is not compared, as
	// it changes when the kernel writes the pages back.
	stored map[uint64]bool
	handle *unix.FileHandle // from takeHandle
}

func newFilesystem() *filesystem { return &filesystem{stored: map[uint64]bool{}} }

// side is a program that works in one directory. It is a thread with a working directory of its
// own.
type side struct {
	*filesystem
	root   string
	fds    [slots]int
	memory [2][]byte // of pair.mappings
	mapped [2]uint64 // the inodes of pair.mappings
	calls  chan func()
}

func (f *filesystem) newSide(root string) *side {
	s := &side{filesystem: f, root: root, calls: make(chan func())}
	for i := range s.fds {
		s.fds[i] = -1
	}
	go func() {
		runtime.LockOSThread()
		debug.SetPanicOnFault(true)
		if err := unix.Unshare(unix.CLONE_FS); err != nil {
			panic(err)
		}
		unix.Umask(0o002)
		for call := range s.calls {
			call()
		}
	}()
	return s
}

// runAsUser makes a call in the side's thread, with the rights of a user.
func (s *side) runAsUser(user int, call func(*side) (any, error)) outcome {
	done := make(chan outcome)
	s.calls <- func() {
		_, _ = unix.Setfsgid(user), unix.Setfsuid(user) // they report no errors
		value, err := call(s)
		done <- outcome{fmt.Sprint(value), err}
	}
	return <-done
}

// way is a way to reach an object.
type way int

const (
	byPath       way = iota // an absolute path
	byCwd                   // a name in the working directory, or "."
	byDirectory             // a name in a directory that a descriptor holds
	byDescriptor            // the descriptor itself, which may have O_PATH
	byProc                  // the descriptor's link in /proc
)

// target is an object or a name, and the way to it. No target leads out of the twin's directory:
// neither names nor symbolic links contain "..".
type target struct {
	way  way
	slot int
	name string
}

func (x target) String() string {
	name := x.name
	if len(name) > 40 {
		name = fmt.Sprintf("%.10s…%s", name, name[len(name)-10:])
	}
	return [...]string{byPath: "/" + name, byCwd: "./" + name, byDirectory: fmt.Sprintf("fd%d/%s", x.slot, name),
		byDescriptor: fmt.Sprint("fd", x.slot), byProc: fmt.Sprint("/proc/fd", x.slot)}[x.way]
}

func procPath(fd int) string { return fmt.Sprint("/proc/self/fd/", fd) }

// path returns the target for a call that takes a path.
func (s *side) path(x target) string {
	switch x.way {
	case byPath:
		return s.root + "/" + x.name
	case byCwd:
		return x.name
	case byDirectory:
		return procPath(s.fds[x.slot]) + "/" + x.name
	}
	return procPath(s.fds[x.slot])
}

// dirAndPath returns the target for a call that takes a directory and a path.
func (s *side) dirAndPath(x target) (dir int, path string) {
	if x.way == byDirectory {
		return s.fds[x.slot], x.name
	}
	return unix.AT_FDCWD, s.path(x)
}

// dirPathAndFlags is like dirAndPath, for a call that also knows AT_EMPTY_PATH and
// AT_SYMLINK_NOFOLLOW. The call then follows no symbolic link at the end of a name.
func (s *side) dirPathAndFlags(x target) (dir int, path string, flags int) {
	if x.way == byDescriptor {
		return s.fds[x.slot], "", unix.AT_EMPTY_PATH
	}
	if dir, path = s.dirAndPath(x); x.way != byProc {
		flags = unix.AT_SYMLINK_NOFOLLOW
	}
	return dir, path, flags
}
