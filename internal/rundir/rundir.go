package rundir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Path returns this user's run directory, which may not exist yet.
func Path() string {
	if os.Geteuid() == 0 {
		return "/run/lcfs"
	}
	if dir := os.Getenv("XDG_RUNTIME_DIR"); dir != "" {
		return filepath.Join(dir, "lcfs")
	}
	return filepath.Join(os.TempDir(), fmt.Sprintf("lcfs-%d", os.Getuid()))
}

// Sessions returns the directory that has a subdirectory for the sessions with each cluster.
func Sessions() string { return filepath.Join(Path(), "sessions") }

// ErrShared means that the run directory would let another user pose as this user's processes.
var ErrShared = errors.New("it is not a directory that only this user can change")

// CheckOwner refuses a run directory that another user owns or can change. A missing directory is
// fine.
func CheckOwner() error {
	var st unix.Stat_t
	err := unix.Lstat(Path(), &st)
	if err == unix.ENOENT {
		return nil
	}
	if err == nil && (int(st.Uid) != os.Getuid() || st.Mode&unix.S_IFMT != unix.S_IFDIR || st.Mode&0o022 != 0) {
		err = ErrShared
	}
	return err
}
