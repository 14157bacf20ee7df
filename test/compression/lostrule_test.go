package compression

import (
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"

	"lcfs/internal/status"
	"lcfs/test/cluster"
)

// newRigWithSecret has a snapshot s of the project home/db, which has the rule "off" and a file.
func newRigWithSecret(t *testing.T) *rig {
	r := newRig(t, cluster.Config{Mounts: 1})
	r.run("project", "create", r.a+"/home", "--compress", "on")
	r.run("project", "create", r.a+"/home/db", "--compress", "off")
	r.put(r.a, "home/db/file", []byte("secret"))
	r.put(r.a, "other", []byte("text"))
	r.run("snapshot", "create", "s")
	return r
}

// wantWarnings runs lcfs, and counts its warnings that a copy may lose the rule "off".
func (r *rig) wantWarnings(want int, args ...string) {
	r.Helper()
	if said := r.run(args...); strings.Count(said, "--compress off") != want {
		r.Errorf("%q says %q, want %d warnings", args, said, want)
	}
}

// restoreFiles restores a path from the snapshot s, and wants the warning.
func (r *rig) restoreFiles(path string) {
	r.Helper()
	r.wantWarnings(1, "restore-files", r.a+"/"+path, "--from", "s", "--yes")
}

// copyInAllWays has each command that copies do so with the directory db, which the snapshot s has
// with a file. The copies get names that end in suffix.
func (r *rig) copyInAllWays(suffix string, warnings int) {
	r.Helper()
	db := r.a + "/db"
	r.wantWarnings(warnings, "clone", r.a+"/.snapshots/s/db", db+suffix)
	r.wantWarnings(warnings, "project", "create", db+suffix, "--yes")
	r.Must(os.RemoveAll(db))
	r.wantWarnings(warnings, "undo", "--by", "creator", "--since", "s", "--yes", db)
	r.Must(os.RemoveAll(db))
	r.wantWarnings(warnings, "restore-files", db, "--from", "s", "--yes")
}

// TestLostRuleAtAnyTime copies before the volume's first rule, before its first rule "on", and when
// only a snapshot has the directory as it was under the rule "off".
func TestLostRuleAtAnyTime(t *testing.T) {
	r := newRig(t, cluster.Config{Mounts: 1})
	db := r.a + "/db"
	r.Must(os.Mkdir(db, 0o755))
	r.put(r.a, "db/file", []byte("secret"))
	r.run("snapshot", "create", "s")
	r.copyInAllWays("-no-rule", 0)

	r.run("project", "create", r.a+"/off", "--compress", "off")
	r.wantWarnings(1, "clone", r.a+"/off", r.a+"/on-later")
	r.wantWarnings(0, "project", "create", r.a+"/on-later", "--compress", "off", "--yes")
	r.run("snapshot", "create", "with-rules")
	r.run("project", "set", r.a+"/on-later", "--compress", "default")
	r.run("project", "delete", r.a+"/off")
	r.wantWarnings(1, "clone", r.a+"/.snapshots/with-rules/off", r.a+"/never-on")

	r.run("set", "compress=on")
	r.wantWarnings(1, "clone", r.a+"/.snapshots/with-rules/off", r.a+"/deleted")
	r.wantWarnings(1, "clone", r.a+"/.snapshots/with-rules/on-later", r.a+"/default")
	r.wantWarnings(1, "project", "create", r.a+"/default", "--compress", "on", "--yes")
	r.copyInAllWays("-past-rule", 1)
}

// TestLostRuleOfRenamedProject restores into a plain directory that has taken the project's name.
func TestLostRuleOfRenamedProject(t *testing.T) {
	r := newRigWithSecret(t)
	r.Must(errors.Join(os.Rename(r.a+"/home/db", r.a+"/home/renamed"), os.Mkdir(r.a+"/home/db", 0o755)))
	r.restoreFiles("home")
	r.restoreFiles("home") // the first run may have been killed
	r.run("project", "create", r.a+"/home/db", "--compress", "off", "--yes")
	r.restoreFiles("home")
	r.putText(r.a, "home/db/later", false)
}

func TestLostRuleOfRemovedProject(t *testing.T) {
	r := newRigWithSecret(t)
	r.Must(errors.Join(os.RemoveAll(r.a+"/home/db"), os.Remove(r.a+"/other")))
	r.AwaitStatus("the removal", func(s *status.Cluster) bool { return len(s.Projects) == 1 })
	r.restoreFiles("other")
	r.restoreFiles("home/db/file")
	r.Must(os.Remove(r.a + "/home/db/file"))
	r.restoreFiles("home")

	r.Must(os.RemoveAll(r.a + "/home/db"))
	undo := r.Command("undo", "--by", "creator", "--since", "s", "--yes", r.a+"/home")
	undo.Env = append(undo.Environ(), "LCFS_FAULT=undo.stepped=kill")
	r.wantRefusal(undo, "--compress off")

	r.run("project", "set", r.a+"/home", "--compress", "default") // it may be turned on again
	r.Must(os.RemoveAll(r.a + "/home/db"))
	r.restoreFiles("home")
}

func TestLostRuleInBindMount(t *testing.T) {
	r, point := newRigWithSecret(t), t.TempDir()
	err := syscall.Mount(r.a+"/home", point, "", syscall.MS_BIND, "")
	if errors.Is(err, syscall.EPERM) && os.Getenv("CI") != "true" {
		t.Skip("a bind mount needs root")
	}
	r.Must(err)
	defer func() { r.Must(syscall.Unmount(point, syscall.MNT_DETACH)) }()
	r.wantText(r.run("clone", point+"/db", point+"/copy"), "get compressed")
}

// TestLostRuleWithOpenFile removes a project while a program still uses one of its files.
func TestLostRuleWithOpenFile(t *testing.T) {
	r := newRigWithSecret(t)
	f, err := os.Open(r.a + "/home/db/file")
	r.Must(err)
	defer f.Close()
	r.Must(os.RemoveAll(r.a + "/home/db"))
	r.wantRefusal(r.Command("undo", "--by", "creator", "--since", "s", "--yes", r.a+"/home"), "--compress off")
}
