package cli

import (
	"os"
	"strings"
	"testing"

	"lcfs/test/cluster"
	"lcfs/test/harness"
)

// mountRelease mounts the local volume with the program of an earlier commit.
func (h *home) mountRelease(t *testing.T, name, commit string) (point string) {
	t.Helper()
	point = h.path("@/" + name)
	must(t, os.Mkdir(point, 0o755))
	cmd := h.command("mount", point)
	cmd.Path = cluster.Release(t, commit)
	harness.Output(t, cmd)
	return point
}

// TestCommandsBesideLastRelease asks a process of the last release for the log and for a mount
// without snapshots. A new worker then takes over both mounts and the local master.
func TestCommandsBesideLastRelease(t *testing.T) {
	if testing.Short() {
		t.Skip("building an earlier release is slow")
	}
	h := newHome(t)
	on := h.mountRelease(t, "on", cluster.LastRelease)
	off := h.mount(t, "off", "--snapshots=off")
	makePast(t, h, on)
	check := func(isOld bool) {
		t.Helper()
		wantPast(t, on, true)
		wantPast(t, off, false)
		wantLines(t, h.readLog(t, on), "- removed creator gone (last in before)")
		if out := h.run(t, "status"); strings.Contains(out, "needs a restart") != isOld {
			t.Errorf("the old process runs: %v, and the status is\n%s", isOld, out)
		}
	}
	check(true)
	h.run(t, "mount", "--replace", on)
	check(false)
	h.run(t, "umount", off)
	h.run(t, "umount", on)
}
