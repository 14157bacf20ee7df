package histories

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lcfs/test/cluster"
)

// checkSalvaged looks at what mounts have lost of these histories. All of it has to be there and
// readable, unless a mount has died while it wrote; then it can go.
func checkSalvaged(t *testing.T, c *cluster.Cluster, died bool) {
	t.Helper()
	home := filepath.Join(c.Mounts[0], "lost+found")
	cluster.Wait(t, "lost+found to be finished", func() error {
		dirs, err := os.ReadDir(home)
		for _, d := range dirs {
			if _, err := os.Stat(filepath.Join(home, d.Name(), "undone.txt")); err != nil ||
				strings.HasSuffix(d.Name(), ".unfinished") {
				if !died {
					return fmt.Errorf("%s: %w", d.Name(), errors.Join(errors.New("not finished"), err))
				}
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
	if _, err := cluster.Manifest(home); err != nil && !errors.Is(err, fs.ErrNotExist) {
		// it reads all files
		t.Errorf("lost+found cannot be read: %v", err)
	}
	if err := os.RemoveAll(home); err != nil {
		t.Errorf("lost+found cannot be removed: %v", err)
	}
}
