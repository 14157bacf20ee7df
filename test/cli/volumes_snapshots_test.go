package cli

import (
	"strings"
	"testing"
)

// TestSnapshotsInVolume has a member and the operator take snapshots of the same name.
func TestSnapshotsInVolume(t *testing.T) {
	h := newHome(t)
	first := h.mount(t, "mnt")
	h.run(t, "snapshot", "create", "early")
	hr := h.mountNewVolume(t, "hr")
	says := func(got, want string) {
		t.Helper()
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing in\n%s", want, got)
		}
	}
	shows := func(point, names string) {
		t.Helper()
		h.shell(t, `set -x; test "$(ls "$1"/.snapshots | xargs)" = "$2"`, point, names)
	}
	h.shell(t, `printf one >"$1"/f`, hr)
	h.run(t, "snapshot", "create", "--volume", "hr", "monday")
	shows(first, "early latest")
	h.shell(t, `printf two >"$1"/f`, hr)
	h.run(t, "snapshot", "create", "monday")
	shows(hr, "latest monday monday-2")
	wantContent(t, hr+"/.snapshots/monday/f", "one")
	says(h.run(t, "snapshot", "diff", "monday", "monday-2", hr), "changed  f")
	says(h.run(t, "snapshot", "list", "--volume", "hr"), "\nmonday-2 ")
	says(h.refused(t, 1, "snapshot", "create", "--volume", "hr", "monday-2"), "there is a snapshot of this name")
	says(h.run(t, "snapshot", "list", "--json", "--all"), `"hr/monday"`)
	if list := h.run(t, "snapshot", "list", "--json"); strings.Contains(list, "hr/") {
		t.Errorf("scripts of the first volume get %s", list)
	}

	h.run(t, "volume", "set", "hr", "--snapshots", "off")
	says(h.refused(t, 1, "snapshot", "create", "--volume", "hr"), "'lcfs volume set hr --snapshots on'")
	h.shell(t, `printf three >"$1"/f`, hr)
	h.run(t, "snapshot", "create", "without")
	shows(first, "early latest monday without")
	h.run(t, "clone", hr+"/f", hr+"/present")
	h.run(t, "clone", hr+"/.snapshots/latest/f", hr+"/past")
	wantContent(t, hr+"/present", "three")
	wantContent(t, hr+"/past", "two")
	h.run(t, "snapshot", "delete", "hr/monday")
	shows(hr, "latest monday-2")
}
