package platform

import (
	"os"
	"syscall"
)

// CopyAccessList does nothing: the lists of macOS need its C library.
func CopyAccessList(from, to string) error { return nil }

// WriteBack hands a file's bytes to the disk. Unlike File.Sync, it does not flush the disk's cache.
func WriteBack(f *os.File) error {
	for {
		if err := syscall.Fsync(int(f.Fd())); err != syscall.EINTR {
			return err
		}
	}
}

// WatchMappings reports that a store through a mapping may change no time of the file.
func WatchMappings(*os.File) bool { return false }

// ReadCtime returns the time of an open file's last change, in any unit, or 0 if it is not known.
func ReadCtime(f *os.File) int64 {
	var st syscall.Stat_t
	if syscall.Fstat(int(f.Fd()), &st) != nil {
		return 0
	}
	return st.Ctimespec.Nano()
}
