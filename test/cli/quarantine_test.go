package cli

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"testing"
	"time"

	"lcfs/test/cluster"
)

// TestBackFromQuarantine restores masters that do not know a file, and then others that do, whose
// content the chunkserver has put aside meanwhile. It does what the page says.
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
	since := time.Now()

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
	page, err := os.ReadFile("../../docs/reference/repair.md")
	must(t, err)
	script := regexp.MustCompile("(?s)```sh\n(cd /srv/lcfs.*?)```").FindSubmatch(page)[1]
	for _, change := range [][2]string{{"/srv/lcfs", disk}, {"2026-12-23 01:08:12", since.Format(time.DateTime)}} {
		if !bytes.Contains(script, []byte(change[0])) {
			t.Fatalf("the page does not have %q", change[0])
		}
		script = bytes.Replace(script, []byte(change[0]), []byte(change[1]), 1)
	}
	if out, err := exec.Command("sh", "-euc", string(script)).CombinedOutput(); err != nil || len(out) > 0 {
		t.Fatalf("%s, %v", out, err)
	}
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
