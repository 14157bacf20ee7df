package cli

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"lcfs/test/cluster"
	"lcfs/test/harness"
)

// awaitRecent waits until a recent snapshot has all changes so far, and returns its name.
func (h *home) awaitRecent(t *testing.T, point string) (name string) {
	t.Helper()
	h.run(t, "sync", point)
	mark, err := os.MkdirTemp(point, "mark")
	must(t, err)
	cluster.Wait(t, "a recent snapshot", func() error {
		found, _ := filepath.Glob(point + "/.snapshots/.recent-*/" + filepath.Base(mark)) // a valid pattern
		if len(found) == 0 {
			return errors.New("none has " + mark)
		}
		name = filepath.Base(filepath.Dir(found[0]))
		return nil
	})
	return name
}

// TestRecentSnapshots takes back removals without a snapshot by hand, and purges a secret.
func TestRecentSnapshots(t *testing.T) {
	h := newHome(t)
	h.env = append(h.env, harness.ShortMinute(300*time.Millisecond))
	point := h.mount(t, "mnt")
	h.run(t, "snapshot", "schedule", "recent=120")
	h.shellIn(t, point, `mkdir -p tree/deep whole; echo one >early; echo two >late; echo x >whole/x
		for n in 1 2 3 4; do echo $n >tree/deep/$n; done; cp -a tree ../tree`)
	h.awaitRecent(t, point)
	wantText(t, h.refused(t, 1, "restore-files", point+"/late", "--from", "latest"), "give a time such as")
	h.shellIn(t, point, `rm early`)
	h.awaitRecent(t, point)
	h.shellIn(t, point, `echo three >late`)
	h.awaitRecent(t, point)
	h.shellIn(t, point, `rm late; mv whole gone`)
	h.run(t, "restore-files", "--yes", point+"/early", point+"/late", point+"/whole")
	h.shellIn(t, point, `test "$(cat early late whole/x | xargs)" = "one three x"`)
	wantText(t, h.refused(t, 2, "restore-files", point+"/late"), "--from is missing")
	wantText(t, h.refused(t, 2, "restore-files", point+"/none", "--from", ""), "--from is missing")
	wantText(t, h.refused(t, 1, "restore-files", point+"/none"), "no snapshot has it")
	restoreHalfRemoved(t, h, point)
	listBesideRecent(t, h, point)
	h.run(t, "umount", point)
}

// restoreHalfRemoved lets the last snapshot of a directory fall into its removal.
func restoreHalfRemoved(t *testing.T, h *home, point string) {
	h.shellIn(t, point, `rm tree/deep/1 tree/deep/2`)
	middle := h.awaitRecent(t, point)
	h.awaitRecent(t, point) // the removal stalls
	h.shellIn(t, point, `mv tree elsewhere`)
	said := h.refused(t, 1, "restore-files", "--yes", point+"/tree")
	wantText(t, said, "middle of a removal: it lacks 2 names")
	warned, _ := h.command("restore-files", "--dry-run", "--from", middle, point+"/tree").CombinedOutput()
	wantText(t, string(warned), "middle of a removal")
	fuller := regexp.MustCompile(`to get those, too, add --from ([^;]+);`).FindStringSubmatch(said)
	if fuller == nil {
		t.Fatalf("the error names no snapshot: %s", said)
	}
	h.run(t, "restore-files", "--yes", "--from", fuller[1], point+"/tree")
	h.shellIn(t, point, `diff -r tree ../tree`)
}

// listBesideRecent looks at the lists that people and scripts read, and purges a secret.
func listBesideRecent(t *testing.T, h *home, point string) {
	h.write(t, "mnt/secret", "secret")
	h.run(t, "snapshot", "create", "by-hand")
	h.awaitRecent(t, point)
	h.shellIn(t, point, `rm secret; test "$(ls .snapshots | xargs)" = "by-hand latest"
		test "$(ls .snapshots/.utc | wc -l)" = 1; test "$(readlink .snapshots/latest)" = by-hand`)
	if list := h.run(t, "snapshot", "list", "--json"); strings.Count(list, `"name"`) != 1 {
		t.Errorf("scripts get the list %s", list)
	}
	if list := h.run(t, "snapshot", "list"); strings.Count(list, "\n") != 2 || !strings.Contains(list, " recent)") {
		t.Errorf("people get the list\n%s", list)
	}
	wantText(t, h.run(t, "status"), "\nrecent snapshots: ")
	wantText(t, h.run(t, "restore-files", "--dry-run", "--from", "latest", point+"/secret"), "from snapshot by-hand")
	said, _ := h.command("snapshot", "delete", "by-hand").CombinedOutput()
	wantText(t, string(said), "lcfs snapshot schedule recent=0")
	h.run(t, "restore-files", "--dry-run", point+"/secret")
	h.run(t, "snapshot", "schedule", "recent=0")
	wantText(t, h.refused(t, 1, "restore-files", point+"/secret"), "no snapshot has it")
	said, _ = h.command("snapshot", "schedule").CombinedOutput()
	wantText(t, string(said), "at least 28 days")
}
