package histories

import "golang.org/x/sys/unix"

// System has the system calls of a program in one mount, for the directories of one history.
// Directory 0 is the history's root; the other directories start in it as a and b. Errors are of
// type unix.Errno; ENOTCONN means that the mount is gone. The interface is large because it has a
// method for each system call.
type System interface {
	Open(dir int, name string, flags int) (File, uint64, error)
	Stat(dir int, name string) (unix.Stat_t, error)
	List(dir int) (map[string]uint64, error)
	Mkdir(dir int, name string) error
	Unlink(dir int, name string) error
	Rmdir(dir int, name string) error
	Rename(dir int, name string, to int, newName string) error
	Link(dir int, name string, to int, newName string) error
}

// File is an open file.
type File interface {
	ReadAt(p []byte, off int64) (int, error) // no error at the end
	WriteAt(p []byte, off int64) (int, error)
	Truncate(size int64) error
	Sync() error
	Lock(how int) error // flock(2)
	Close() error
}
