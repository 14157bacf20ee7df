package cli

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// TestTrialOfBackup restores a backup beside its cluster, and mounts both with the same keys.
func TestTrialOfBackup(t *testing.T) {
	h := newHome(t)
	point := h.mount(t, "mnt", "--replicas", "1")
	must(t, os.Mkdir(point+"/old", 0o700))
	h.run(t, "sync", point)
	h.run(t, "backup", h.path("@/backup"))
	must(t, os.Mkdir(point+"/new", 0o700))
	h.run(t, "umount", point)

	must(t, os.WriteFile(h.path("@/letter"), []byte("Dear reader\n"), 0o600))
	for name, want := range map[string]string{"@/letter": "this is no backup", "@/mnt": "is a directory"} {
		out, err := h.command("restore", h.path(name), "--data-dir", h.path("@/trial/master")).CombinedOutput()
		if err == nil || !strings.Contains(string(out), want) {
			t.Errorf("restore %s: %v, %s", name, err, out)
		}
	}
	h.run(t, "restore", h.path("@/backup"), "--data-dir", h.path("@/trial/master"))
	must(t, exec.Command("cp", "-a", h.path("@/data/chunkserver-1"), h.path("@/trial")).Run())
	for _, data := range []string{"@/trial", "@/data"} {
		h.mount(t, "mnt", "--data-dir", h.path(data))
		_, err := os.Stat(point + "/old")
		must(t, err)
		if _, err := os.Stat(point + "/new"); (err == nil) != (data == "@/data") {
			t.Errorf("in %s, the directory from after the backup: %v", data, err)
		}
		h.run(t, "umount", point)
	}
}
