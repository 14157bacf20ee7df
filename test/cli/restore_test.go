package cli

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"lcfs/test/cluster"
)

// TestRestore loses the masters and brings them back from a backup, twice from the same one: the
// files of that time read back, those that have grown since as they were, and nothing that was
// written later is deleted from the chunkserver's disk.
func TestRestore(t *testing.T) {
	h := newHome(t)
	point := h.mount(t, "mnt", "--replicas", "1")
	old := bytes.Repeat([]byte("of that time "), 20_000)
	must(t, os.WriteFile(point+"/closed", old, 0o600))
	h.run(t, "umount", point)
	h.mount(t, "mnt")
	must(t, os.WriteFile(point+"/grows", old, 0o600))
	h.run(t, "sync", point)
	h.run(t, "backup", h.path("@/backup"))
	if b, err := os.ReadFile(h.path("@/backup")); err != nil || !bytes.HasPrefix(b, []byte("age-encryption.org/v1\n")) {
		t.Errorf("the backup begins with %.30q, %v", b, err)
	}

	for round := range 2 {
		f, err := os.OpenFile(point+"/grows", os.O_APPEND|os.O_WRONLY, 0)
		must(t, err)
		later := bytes.Repeat([]byte(fmt.Sprint("later ", round)), 30_000)
		_, err = f.Write(later)
		must(t, err)
		must(t, f.Close())
		must(t, os.WriteFile(point+"/later", later, 0o600))
		h.run(t, "umount", point)
		cluster.Wait(t, "the cluster to end", func() error { return errors.Join(stillRunningErrors(mountPIDs(t, h))...) })
		before := chunkSums(t, h)
		must(t, os.Rename(h.path("@/data/master"), h.path(fmt.Sprint("@/lost", round))))

		restore := h.command("restore", h.path("@/backup"), "--data-dir", h.path("@/data/master"))
		if round == 1 { // where the settings of the service say
			settings := h.path("@/service.toml")
			must(t, os.WriteFile(settings, fmt.Appendf(nil, "[lcfs-master]\ndata-dir = %q\n", h.path("@/data/master")), 0o600))
			restore = h.command("restore", h.path("@/backup"), "--config", settings)
			restore.Env = append(restore.Environ(), "LCFS_DATA_DIR=")
		}
		if out, err := restore.CombinedOutput(); err != nil {
			t.Fatalf("restore: %v\n%s", err, out)
		}
		h.mount(t, "mnt")
		for _, name := range []string{"closed", "grows"} {
			cluster.Wait(t, name+" as it was", func() error {
				got, err := os.ReadFile(filepath.Join(point, name))
				if err == nil && !bytes.Equal(got, old) {
					err = fmt.Errorf("%d bytes, want %d", len(got), len(old))
				}
				return err
			})
			cluster.Wait(t, name+" to be right on the disk", func() error {
				if out, err := h.command("verify", filepath.Join(point, name)).CombinedOutput(); err != nil {
					return fmt.Errorf("%w: %s", err, out)
				}
				return nil
			})
		}
		if _, err := os.Stat(point + "/later"); !os.IsNotExist(err) {
			t.Errorf("a later file: %v", err)
		}
		cluster.Wait(t, "later chunks in quarantine", func() error {
			after := chunkSums(t, h)
			for sum, name := range before {
				if after[sum] == "" {
					return fmt.Errorf("%s is gone", name)
				}
			}
			return nil
		})
	}
	h.run(t, "umount", point)
}

// chunkSums returns the chunkserver's chunks, those in quarantine too, by their SHA-256.
func chunkSums(t *testing.T, h *home) map[string]string {
	t.Helper()
	all := map[string]string{}
	for _, dir := range []string{"chunks", "quarantine"} {
		names, err := cluster.Manifest(h.path("@/data/chunkserver-1/" + dir))
		must(t, err)
		for name, sum := range names {
			if filepath.Ext(name) == ".chunk" {
				all[sum] = name
			}
		}
	}
	return all
}
