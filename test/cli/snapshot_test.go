package cli

import (
	"encoding/json"
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"

	"lcfs/test/cluster"
)

// TestSnapshots takes, lists and deletes snapshots with the commands, beside a mount with a cluster
// of its own.
func TestSnapshots(t *testing.T) {
	h := newHome(t)
	mnt := h.mount(t, "mnt")
	h.write(t, "mnt/a", "a")
	if name := h.run(t, "snapshot", "create"); !regexp.MustCompile(`^20\d\d-\d\d-\d\d_\d\d\.\d\d$`).MatchString(name) {
		t.Errorf("the first is called %q", name)
	}
	if name := h.run(t, "snapshot", "create", "before that"); name != "before that" {
		t.Errorf("the second is called %q", name)
	}
	for _, c := range []struct{ command, name, want string }{
		{"create", "before that", "take a snapshot: there is a snapshot of this name; choose another name, or none to get the time"},
		{"create", "a/b", `take a snapshot: the name "a/b" has a "/" in it; give a NAME, not a path: a snapshot has the whole volume`},
		{"create", "latest", `take a snapshot: the name "latest" means something already; choose another name`},
		{"create", "now", `take a snapshot: the name "now" means something already; choose another name`},
		{"create", strings.Repeat("x", 256), "take a snapshot: the name \"" + strings.Repeat("x", 256) +
			"\" is longer than 255 bytes; choose another name"},
		{"delete", "before-that", `delete a snapshot: there is no snapshot "before-that"; did you mean 'before that'?`},
	} {
		if got := h.refused(t, 1, "snapshot", c.command, c.name); got != "lcfs: "+c.want {
			t.Errorf("snapshot %s %.10s: got %s\nwant lcfs: %s", c.command, c.name, got, c.want)
		}
	}
	// what a program has written counts as soon as its call has returned, and is used space for as
	// long as the snapshot stays
	h.write(t, "mnt/big", strings.Repeat("0123456789abcdef", 1<<18))
	h.run(t, "snapshot", "create", "with big")
	must(t, os.Remove(mnt+"/big"))
	cluster.Wait(t, "the list to say what the snapshot costs", func() error {
		if got := h.run(t, "snapshot", "list"); !regexp.MustCompile(`with big +now +4 MiB`).MatchString(got) {
			return errors.New(got)
		}
		return nil
	})
	got, _ := h.command("status").Output()
	if !strings.Contains(string(got), "snapshots: 3, holding 4 MiB of deleted or overwritten data") {
		t.Errorf("the status is\n%s", got)
	}
	h.run(t, "snapshot", "delete", "with big")
	names := func() (names []string) {
		t.Helper()
		var list []struct{ Name string }
		must(t, json.Unmarshal([]byte(h.run(t, "snapshot", "list", "--json")), &list))
		for _, s := range list {
			names = append(names, s.Name)
		}
		return names
	}
	if got := names(); len(got) != 2 || got[1] != "before that" {
		t.Errorf("there are %q", got)
	}
	if got := h.run(t, "snapshot", "list"); !strings.Contains(got, "before that") {
		t.Errorf("the list is\n%s", got)
	}
	h.run(t, "snapshot", "delete", "before that", names()[0])
	if got := names(); len(got) != 0 {
		t.Errorf("there still are %q", got)
	}
	h.run(t, "umount", mnt)
	if got := h.refused(t, 1, "snapshot", "list"); !strings.HasPrefix(got,
		"lcfs: find a master: the cluster in @/data does not run") {
		t.Errorf("without a mount: %s", got)
	}
}

// TestSnapshotDiff compares directories that were made, removed and made anew since a snapshot.
func TestSnapshotDiff(t *testing.T) {
	h := newHome(t)
	mnt := h.mount(t, "mnt")
	h.shell(t, `set -e; cd "$1"; mkdir gone again; touch gone/a again/b was`, mnt)
	h.run(t, "snapshot", "create", "then")
	h.shell(t, `set -e; cd "$1"; rm -r gone again was; mkdir -p again new was/deep; touch again/c new/d was/deep/e`, mnt)
	for _, c := range []struct{ from, path, want string }{
		{"then", "new", "added    d"},
		{"then", "gone", "removed  a"},
		{"then", "again", "removed  b\nadded    c"},
		{"then", "was/deep", "added    e"},
		{"latest", "new", "added    d"},
	} {
		if got := h.run(t, "snapshot", "diff", c.from, mnt+"/"+c.path); got != c.want {
			t.Errorf("from %s, %s: got\n%s\nwant\n%s", c.from, c.path, got, c.want)
		}
	}
	if got := h.refused(t, 1, "snapshot", "diff", "then", mnt+"/none"); !strings.HasPrefix(got,
		"lcfs: compare then and now: the directory exists at neither of the two times; ") {
		t.Errorf("a directory that never was: %s", got)
	}
	h.run(t, "umount", mnt)
}

// TestSnapshotSchedule shows and changes how snapshots are taken by themselves.
func TestSnapshotSchedule(t *testing.T) {
	h := newHome(t)
	h.mount(t, "mnt")
	if got, want := h.run(t, "snapshot", "schedule"), "hourly=24 daily=7 weekly=6 dir=.snapshots"; got != want {
		t.Errorf("the schedule is %s, want %s", got, want)
	}
	h.run(t, "snapshot", "schedule", "hourly=2", "dir=.past")
	if got, want := h.run(t, "snapshot", "schedule"), "hourly=2 daily=7 weekly=6 dir=.past"; got != want {
		t.Errorf("the schedule is %s, want %s", got, want)
	}
	h.run(t, "snapshot", "schedule", "off")
	if got, want := h.run(t, "snapshot", "schedule", "--json"),
		`{"daily":0,"dir":".past","hourly":0,"reach_seconds":0,"recent":60,"weekly":0}`; got != want {
		t.Errorf("the schedule is %s, want %s", got, want)
	}
	for _, c := range [][2]string{{"off", "hourly=0 daily=0 weekly=0"}, {"dir=.past", "hourly=0 daily=0 weekly=0"},
		{"on", "hourly=2 daily=7 weekly=6"}, {"on", "hourly=2 daily=7 weekly=6"}, {"off", "hourly=0 daily=0 weekly=0"},
		{"daily=30", "hourly=2 daily=30 weekly=6"}} {
		h.run(t, "snapshot", "schedule", c[0])
		if got := h.run(t, "snapshot", "schedule"); got != c[1]+" dir=.past" {
			t.Errorf("after %s, the schedule is %s, want %s", c[0], got, c[1])
		}
	}
	if got, want := h.refused(t, 2, "snapshot", "schedule", "monthly=1"), `lcfs: change the schedule: there is no "monthly": `+
		`there are recent, hourly, daily, weekly and dir; see 'lcfs snapshot schedule --help'`; got != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
}
