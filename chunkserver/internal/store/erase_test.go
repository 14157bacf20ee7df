package store

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

// TestRemoveUnopened deletes what cannot be opened: space that is scarce must not depend on that.
func TestRemoveUnopened(t *testing.T) {
	path := filepath.Join(t.TempDir(), "loop")
	check(t, os.Symlink(path, path))
	check(t, deleteAndTruncate(path))
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("it is still there: %v", err)
	}
}
