package cli

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"testing"

	"lcfs/test/cluster"
)

// TestBackFromQuarantine restores masters that do not know a file, and then others that do, whose
// content the chunkserver has put aside meanwhile.
func TestBackFromQuarantine(t *testing.T) {
	h := newHome(t)
	point := h.mount(t, "mnt", "--replicas", "1")
	must(t, os.WriteFile(point+"/old", []byte("old"), 0o600))
	h.run(t, "sync", point)
	h.run(t, "backup", h.path("@/without"))
	content := bytes.Repeat([]byte("missing "), 100_000)
	must(t, os.WriteFile(point+"/missing", content, 0o600))
	h.run(t, "sync", point)
	h.run(t, "backup", h.path("@/with"))

	disk := h.path("@/data/chunkserver-1")
	restore := func(backup string) {
		h.run(t, "umount", point)
		cluster.Wait(t, "the cluster to end", func() error { return errors.Join(stillRunningErrors(mountPIDs(t, h))...) })
		must(t, os.Rename(h.path("@/data/master"), h.path("@/before-"+backup)))
		h.run(t, "restore", h.path("@/"+backup), "--data-dir", h.path("@/data/master"))
	}
	restore("without")
	h.mount(t, "mnt")
	cluster.Wait(t, "the content in quarantine", func() error {
		if files, err := os.ReadDir(disk + "/quarantine"); err != nil || len(files) == 0 {
			return fmt.Errorf("%d files, %w", len(files), err)
		}
		return nil
	})
	restore("with")
	h.mount(t, "mnt")
	cluster.Wait(t, "the file to be back", func() error {
		got, err := os.ReadFile(point + "/missing")
		if err == nil && !bytes.Equal(got, content) {
			err = fmt.Errorf("%d bytes, want %d", len(got), len(content))
		}
		return err
	})
	h.run(t, "umount", point)
}
