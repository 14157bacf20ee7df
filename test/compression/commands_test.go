package compression

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lcfs/internal/status"
	"lcfs/test/cluster"
	"lcfs/test/harness"
)

// TestProjects sets the rules of projects and of the first volume. The second mount follows them,
// and all commands show the same saving.
func TestProjects(t *testing.T) {
	r := newRig(t, cluster.Config{Mounts: 2})
	logs := r.a + "/logs"
	r.run("project", "create", logs)
	r.putText(r.b, "logs/before", false)
	if out := r.run("project", "list", r.a) + r.run("info", logs) + r.run("status"); strings.Contains(out, "SAVED") ||
		strings.Contains(out, "ompression saves") {
		t.Errorf("without a rule, the commands say:\n%s", out)
	}

	r.wantText(r.run("project", "set", logs, "--compress", "on"), "COMPRESS SAVED", "on nothing")
	r.putText(r.a, "logs/own", true)
	r.awaitRule(r.b, "logs/other", true)
	r.putText(r.a, "outside", false)
	r.Must(r.checkForm(logs+"/before", false))

	own, other := r.inspect(logs+"/own"), r.inspect(logs+"/other")
	saved := own.Saved + other.Saved
	r.wantText(r.run("info", logs+"/own"), "Compression saves "+status.DescribeSaving(own.Saved, mib), "AT SLOT",
		fmt.Sprint(own.Extents[0].Chunk, " ", own.Extents[0].At, " ", own.Extents[0].Slot))
	r.AwaitStatus("the saving", func(s *status.Cluster) bool {
		return s.Contents.Saved == saved && s.Contents.Bytes == 4*mib &&
			s.Projects[0].Saved == saved && s.Projects[0].Compress
	})
	var list []status.Project
	if r.decode(&list, "project", "list", r.b); len(list) != 1 || !list[0].Compress || list[0].Saved != saved {
		t.Errorf("the list is %+v, want %d saved bytes", list, saved)
	}
	r.wantText(r.run("project", "list", r.b), "on "+status.DescribeSaving(saved, 3*mib))
	r.wantText(r.run("info", logs), "Compression saves "+status.DescribeSaving(saved, 3*mib))
	r.wantText(r.run("status"), "compression saves "+status.DescribeSaving(saved, 4*mib))

	r.run("project", "create", logs+"/inner", "--compress", "off")
	r.putText(r.a, "logs/inner/off", false)
	r.run("project", "set", logs+"/inner", "--compress", "default")
	r.putText(r.a, "logs/inner/default", true)

	r.wantText(r.run("set", "compress=on"), "The first volume now has compress=on")
	var settings map[string]string
	if r.decode(&settings, "set"); settings["compress"] != "on" {
		t.Errorf("the settings are %v", settings)
	}
	r.awaitRule(r.b, "outside", true)
	r.run("project", "set", logs, "--compress", "off")
	r.awaitRule(r.b, "logs/inner/later", false)
	r.run("project", "delete", logs) // its rule goes with it
	r.putText(r.a, "logs/inner/last", true)
	if r.decode(&settings, "set", "compress=off"); settings["compress"] != "off" {
		t.Errorf("the settings are %v", settings)
	}
	r.putText(r.a, "last", false)
	r.wantContent(r.a)
	r.wantContent(r.b)
}

// TestRuleOffStays has commands fail in a volume that compresses, and clones a project that does
// not. No directory may lose its rule in silence.
func TestRuleOffStays(t *testing.T) {
	r := newRig(t, cluster.Config{Mounts: 1})
	failAt := func(point string, args ...string) {
		cmd := r.Command(args...)
		cmd.Env = append(cmd.Environ(), "LCFS_FAULT="+point+"=fail")
		r.wantRefusal(cmd, "injected fault")
	}
	r.run("set", "compress=on")
	r.Must(os.Mkdir(r.a+"/old", 0o755))
	for _, name := range []string{"/new", "/old"} {
		failAt("project.rule", "project", "create", r.a+name, "--compress", "off")
	}
	if names, err := os.ReadDir(r.a); err != nil || len(names) != 1 {
		t.Fatalf("the failures leave %v, %v", names, err)
	}
	r.AwaitStatus("no project", func(s *status.Cluster) bool { return len(s.Projects) == 0 })
	var list []status.Project
	for _, name := range []string{"new", "old"} {
		r.run("project", "create", r.a+"/"+name, "--compress", "off")
		r.putText(r.a, name+"/file", false)
	}
	failAt("project.delete", "project", "delete", r.a+"/new")
	if r.decode(&list, "project", "list", r.a); len(list) != 2 || list[0].Compress || list[1].Compress {
		t.Errorf("after a failed deletion, the list is %+v", list)
	}

	r.Must(errors.Join(os.Mkdir(r.a+"/old/part", 0o755), os.MkdirAll(r.a+"/outer/plain", 0o755)))
	r.run("project", "create", r.a+"/outer/inner", "--compress", "off")
	r.Must(os.Mkdir(r.a+"/home", 0o755))
	r.run("project", "create", r.a+"/home/db", "--compress", "off")
	r.Must(os.Mkdir(r.a+"/home/db/part", 0o755))
	r.run("snapshot", "create", "s")
	r.Must(os.Rename(r.a+"/home/db", r.a+"/renamed"))
	for i, c := range []struct{ from, into string }{{"old", ""}, {"old/part", ""}, {"outer", ""},
		{".snapshots/s/old", ""}, {".snapshots/.backup/latest/old", ""}, {"outer/plain", ""}, {"old", "new"},
		{".snapshots/s/home/db", ""}, {".snapshots/s/home/db/part", ""}, {"home/.snapshots/s", ""},
		{"old/part/.snapshots/s", ""}, {".snapshots/s/home", "new"}, {"home", ""}, {".snapshots/s/outer/plain", ""}} {
		r.wantWarnings(1, "clone", r.a+"/"+c.from, filepath.Join(r.a, c.into, fmt.Sprint("clone", i)))
	}
	for _, path := range []string{"home", "home/db/part", "old", "outer"} {
		r.Must(errors.Join(os.RemoveAll(r.a+"/home/db"), os.RemoveAll(r.a+"/old/part"), os.RemoveAll(r.a+"/outer/plain")))
		r.restoreFiles(path)
	}
}

// TestCloneOfRemovedProject wants a warning, whatever name the directory of the snapshots has.
func TestCloneOfRemovedProject(t *testing.T) {
	r := newRig(t, cluster.Config{Mounts: 1})
	r.run("set", "compress=on")
	r.run("snapshot", "schedule", "dir=.past")
	r.run("project", "create", r.a+"/db", "--compress", "off")
	r.run("snapshot", "create", "s")
	r.Must(os.Remove(r.a + "/db"))
	r.AwaitStatus("no project", func(s *status.Cluster) bool { return len(s.Projects) == 0 })
	r.wantText(r.run("clone", r.a+"/.past/s/db", r.a+"/back"), "--compress off")
}

// TestVolumes compresses a further volume, and only through the mount of its owner.
func TestVolumes(t *testing.T) {
	r := newRig(t, cluster.Config{Mounts: 1})
	hr, unmount := r.mountNewVolume("hr", "")
	r.wantRefusal(r.Command("volume", "set", "hr", "--compress", "on", "--quota", "1G"), "expected --compress alone")
	r.wantText(r.run("volume", "set", "hr", "--compress", "on"), "Compression is now on in the volume hr")
	r.putText(hr, "pay", true)
	r.putText(r.a, "first", false)

	saved := r.inspect(hr + "/pay").Saved
	r.AwaitStatus("the saving", func(s *status.Cluster) bool {
		return s.Contents.Saved == 0 && s.Volumes[0].Saved == saved && s.Volumes[0].Compress
	})
	r.wantText(r.run("volume", "list"), "COMPRESS SAVED", "on "+status.DescribeSaving(saved, mib))
	r.wantText(r.run("status"), "compression saves "+status.DescribeSaving(saved, mib))
	var v status.Volume
	if r.decode(&v, "volume", "set", "hr", "--compress", "off"); v.Compress || v.Saved != saved || v.Bytes.Used != mib {
		t.Errorf("the volume is %+v, want %d saved bytes", v, saved)
	}
	r.putText(hr, "later", false)

	unmount()
	r.wantRefusal(r.Command("volume", "set", "hr", "--compress", "on"), "has not mounted the volume here")
	var list []status.Volume
	if r.decode(&list, "volume", "list"); len(list) != 1 || list[0].Compress {
		t.Errorf("the list is %+v", list)
	}
}

// TestOnlyTheOwner lets the operator, and a member who may manage projects, try to change rules.
func TestOnlyTheOwner(t *testing.T) {
	r := newRig(t, cluster.Config{Mounts: 1})
	r.run("project", "create", r.a+"/on", "--compress", "on")
	r.run("project", "create", r.a+"/plain")
	create := r.Command("key", "create", r.Dir+"/keys")
	create.Stdin = strings.NewReader(harness.Text(t, r.Command("token", "create", "--role", "client")))
	r.run(append([]string{"key", "add", "--mount", r.a, "--projects"}, strings.Fields(harness.Text(t, create))...)...)
	r.End("mount-1")
	r.wantRefusal(r.Command("set", "compress=on"), "has not mounted the volume here")
	r.wantRefusal(r.Command("set", "compress=on", "replicas=1"), "expected compress=on alone")

	member, _ := r.startMount("member", "", "--keys-from", r.Dir+"/keys", "--state-dir", r.Dir+"/member-state")
	for _, args := range [][]string{
		{"set", "compress=on"},
		{"project", "set", member + "/plain", "--compress", "on", "--quota", "1G"},
		{"project", "set", member + "/on", "--compress", "off"},
		{"project", "create", member + "/new", "--compress", "on"},
		{"project", "delete", member + "/on"},
	} {
		r.wantRefusal(r.Command(args...), "only the key that made the volume")
	}
	if _, err := os.Stat(member + "/new"); !os.IsNotExist(err) {
		t.Errorf("the refused project has a directory: %v", err)
	}
	var list []status.Project
	if r.decode(&list, "project", "list", member); len(list) != 2 || !list[0].Compress || list[1].Compress ||
		list[1].Bytes.Limit != 0 {
		t.Errorf("after the refusals, the list is %+v", list)
	}
	r.run("project", "set", member+"/on", "--quota", "1G")
	r.run("project", "delete", member+"/plain")
	r.putText(member, "on/file", true)
	r.putText(member, "plain/file", false)
}
