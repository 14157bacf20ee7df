package disk

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// Unlock releases the flock on a file, and closes the file. Closing alone is not enough: between
// fork and exec, a child process has a copy of the descriptor, and with it the lock.
func Unlock(f *os.File) error {
	return errors.Join(unix.Flock(int(f.Fd()), unix.LOCK_UN), f.Close())
}
