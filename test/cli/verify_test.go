package cli

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
)

// TestVerify checks a directory with everything below it, then damages the only replica of what is
// there: one file is named.
func TestVerify(t *testing.T) {
	h := newHome(t)
	point := h.mount(t, "mnt", "--replicas", "1")
	must(t, os.MkdirAll(point+"/a/b", 0o755))
	for _, name := range []string{"/a/b/1", "/a/2", "/3"} {
		must(t, os.WriteFile(point+name, []byte(strings.Repeat("content", 1000)), 0o600))
	}
	var found struct{ Files, Chunks, Good int }
	must(t, json.Unmarshal([]byte(h.run(t, "verify", "--json", point+"/a")), &found))
	if found.Files != 2 || found.Chunks == 0 || found.Good != found.Chunks {
		t.Errorf("%+v, want 2 files with their chunks", found)
	}
	for path, says := range map[string]string{"/3": "1 file, 1 chunk, 1 replica: 1 good, 0 damaged, 0 not reached",
		"/a": "2 files, "} {
		if got := h.run(t, "verify", point+path); !strings.HasPrefix(got, says) {
			t.Errorf("verify %s says %q, want %q", path, got, says)
		}
	}
	const want = "lcfs: verify @/mnt/.snapshots: this directory holds all snapshots; name one snapshot in it"
	if got := h.refused(t, 1, "verify", "@/mnt/.snapshots"); got != want {
		t.Errorf("got %s\nwant %s", got, want)
	}

	wantText(t, h.run(t, "info", point+"/a"), "This directory has 2 files with 13.7 KiB. They are saved, but one failed disk")
	wantText(t, h.run(t, "status"), "with one replica, on this machine\n- the files are only on this machine")
	wantText(t, h.run(t, "status"), "\nvolume: 20.5 KiB in 5 files and directories\n")
	wantText(t, h.run(t, "set"), "backup-hold=7d ")

	h.run(t, "set", "replicas=2")
	h.run(t, "verify", point) // one chunkserver cannot have more

	chunk := onlyMatch(t, h.path("@/data/chunkserver-1/chunks/*/*.chunk"))
	b, err := os.ReadFile(chunk)
	must(t, err)
	b[len(b)/2]++
	must(t, os.WriteFile(chunk, b, 0o600))
	said := h.refused(t, 4, "fsck", point)
	if !strings.Contains(said, "on chunkserver-1") || strings.Count(said, ": has bytes that no replica has right") != 1 {
		t.Errorf("damage is reported as %s", said)
	}
	h.run(t, "umount", point)
}
