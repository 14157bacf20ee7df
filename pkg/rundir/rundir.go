package rundir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"lcfs/pkg/platform"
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
	info, err := os.Lstat(Path())
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if uid, _ := platform.OwnerOf(info); uid != os.Getuid() || !info.IsDir() || info.Mode()&0o022 != 0 {
		return ErrShared
	}
	return nil
}
