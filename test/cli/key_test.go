package cli

import (
	"encoding/json"
	"errors"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"lcfs/fs"
	"lcfs/test/cluster"
)

// letIn mounts from a second machine, which the first lets in under a label, perhaps once more.
func letIn(t *testing.T, h *home, owner, name string, options ...string) (point string) {
	t.Helper()
	point = h.path("@/" + name)
	must(t, os.MkdirAll(point, 0o755))
	token, keys := h.run(t, "token", "create", "--role", "client", "--data-dir", "@/data"), "@/keys-"+name
	said := h.refused(t, 1, "mount", "--join", token, "--state-dir", keys, point)
	key := regexp.MustCompile(`age1\w+ \w+`).FindString(said)
	h.run(t, slices.Concat([]string{"key", "add", "--label", name, "--mount", owner}, options, strings.Fields(key))...)
	again := regexp.MustCompile(`--master \S+`).FindString(said)
	h.run(t, append([]string{"mount", point, "--state-dir", keys}, strings.Fields(again)...)...)
	return point
}

func keySlots(t *testing.T, h *home, owner string) map[string]fs.Slot {
	t.Helper()
	var list []fs.Slot
	must(t, json.Unmarshal([]byte(h.run(t, "key", "list", "--json", "--mount", owner)), &list))
	found := map[string]fs.Slot{}
	for _, s := range list {
		found[s.Label] = s
	}
	return found
}

// writeOn appends to a file until that fails.
func writeOn(f *os.File) error {
	for {
		if _, err := f.WriteString("a line\n"); err != nil {
			return err
		}
		if err := f.Sync(); err != nil {
			return err
		}
	}
}

// TestTakeAway removes a machine from the volume while a program there writes. The program gets an
// error, and the remaining members keep working.
func TestTakeAway(t *testing.T) {
	h := newHome(t)
	h.expectsLoss = true
	owner := h.mount(t, "owner")
	must(t, os.WriteFile(owner+"/old", []byte("old"), 0o644))
	friend, laptop := letIn(t, h, owner, "friend"), letIn(t, h, owner, "laptop")
	wantContent(t, laptop+"/old", "old")
	s := keySlots(t, h, owner)["laptop"]
	if len(s.Mounts) != 1 || s.Mounts[0].Mount != laptop || s.Since == nil || time.Since(*s.Since) > time.Hour {
		t.Errorf("the laptop: %+v", s)
	}

	log, err := os.Create(laptop + "/log")
	must(t, err)
	defer log.Close()
	stopped := make(chan error, 1)
	go func() { stopped <- writeOn(log) }()
	if said := h.refused(t, 1, "key", "remove", "nobody", "--mount", owner); !strings.Contains(said, "key list") {
		t.Errorf("a wrong label: %q", said)
	}
	h.refused(t, 1, "key", "remove", "creator", "--mount", owner)
	if said := h.run(t, "key", "remove", "laptop", s.Recipient, "--mount", owner); !strings.HasPrefix(said,
		"laptop is removed; this ends ") { // the other keys have the same host
		t.Errorf("it says %q", said)
	}
	select {
	case err := <-stopped:
		t.Log(err)
	case <-time.After(time.Minute):
		t.Error("the program on the laptop goes on, or hangs")
	}
	cluster.Wait(t, "nothing to read on the laptop", func() error {
		if _, err := os.ReadFile(laptop + "/old"); !errors.Is(err, syscall.EACCES) {
			return errors.New("still there")
		}
		return nil
	})
	if said := h.refused(t, 1, "key", "rotate", "--mount", laptop); said == "" {
		t.Error("no reason")
	}

	must(t, os.WriteFile(friend+"/new", []byte("new"), 0o644))
	wantContent(t, owner+"/new", "new")
	wantContent(t, friend+"/old", "old")
	h.run(t, "key", "rotate", "--mount", owner)
	wantContent(t, friend+"/new", "new")
	if _, there := keySlots(t, h, owner)["laptop"]; there {
		t.Error("the laptop still has a slot")
	}
	_ = log.Close() // it has heard that something is lost
	shutOut(t, h, laptop)
	wantContent(t, letIn(t, h, owner, "laptop")+"/old", "old")
	h.run(t, "umount", laptop)
	h.run(t, "umount", friend)
	if last := keySlots(t, h, owner)["friend"].Last; last == nil || last.Mount != friend {
		t.Errorf("the friend was last at %v", last)
	}
}

// shutOut tries what else a machine can do in the cluster once it was taken out, and ends its
// mount.
func shutOut(t *testing.T, h *home, laptop string) {
	t.Helper()
	address, err := os.ReadFile(h.path("@/data/address"))
	must(t, err)
	again := []string{"mount", laptop, "--state-dir", "@/keys-laptop", "--master", string(address)}
	const out = "this machine was taken out of the volume"
	if said := h.refused(t, 1, again...); !strings.Contains(said, out) {
		t.Errorf("a mount where the old one is: %q", said)
	}
	_ = h.command("umount", laptop).Run() // says that something is lost
	if isMounted(t, laptop) {
		t.Error("it cannot be unmounted")
	}
	for _, args := range [][]string{again, {"status"}, {"events"}, {"snapshot", "list"}, {"snapshot", "create", "his"}} {
		if args[0] != "mount" {
			args = append(args, again[2:]...)
		}
		if said := h.refused(t, 1, args...); !strings.Contains(said, out) {
			t.Errorf("%v: %q", args, said)
		}
	}
}

// TestReader lets a machine in that may read and change nothing.
func TestReader(t *testing.T) {
	h := newHome(t)
	owner := h.mount(t, "owner")
	must(t, os.WriteFile(owner+"/file", []byte("content"), 0o666))
	reader := letIn(t, h, owner, "reader", "--read-only")
	wantContent(t, reader+"/file", "content")
	for what, err := range map[string]error{"write": os.WriteFile(reader+"/file", nil, 0), "make": os.Mkdir(reader+"/dir", 0o755),
		"remove": os.Remove(reader + "/file"), "change": os.Chmod(reader+"/file", 0o600)} {
		if !errors.Is(err, syscall.EROFS) {
			t.Errorf("%s: %v", what, err)
		}
	}
	must(t, os.WriteFile(owner+"/file", []byte("other"), 0))
	wantContent(t, reader+"/file", "other")
	address, err := os.ReadFile(h.path("@/data/address"))
	must(t, err)
	if said := h.refused(t, 1, "snapshot", "create", "his", "--state-dir", "@/keys-reader", "--master",
		string(address)); !strings.Contains(said, "may only read") {
		t.Errorf("a snapshot: %q", said)
	}
	if s := keySlots(t, h, owner); !s["reader"].ReadOnly || s["creator"].ReadOnly {
		t.Errorf("listed are %+v", s)
	}
	if said := h.run(t, "key", "list", "--mount", owner); !strings.Contains(said, "(may only read)") {
		t.Errorf("listed is %s", said)
	}
	h.run(t, "umount", reader)
	h.run(t, "umount", owner)
}
