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

func (r *rig) restoreFiles(path string, warns bool) {
	r.Helper()
	said := r.run("restore-files", r.a+"/"+path, "--from", "s", "--yes")
	if strings.Contains(said, "--compress off") != warns {
		r.Errorf("the restore of %q says %q", path, said)
	}
}

// TestLostRuleOfRenamedProject restores into a plain directory that has taken the project's name.
func TestLostRuleOfRenamedProject(t *testing.T) {
	r := newRigWithSecret(t)
	r.Must(errors.Join(os.Rename(r.a+"/home/db", r.a+"/home/renamed"), os.Mkdir(r.a+"/home/db", 0o755)))
	r.restoreFiles("home", true)
	r.restoreFiles("home", true) // the first run may have been killed
	r.run("project", "create", r.a+"/home/db", "--compress", "off", "--yes")
	r.restoreFiles("home", false)
	r.putText(r.a, "home/db/later", false)
}

func TestLostRuleOfRemovedProject(t *testing.T) {
	r := newRigWithSecret(t)
	r.Must(errors.Join(os.RemoveAll(r.a+"/home/db"), os.Remove(r.a+"/other")))
	r.AwaitStatus("the removal", func(s *status.Cluster) bool { return len(s.Projects) == 1 })
	r.restoreFiles("other", false)
	r.restoreFiles("home/db/file", true)
	r.Must(os.Remove(r.a + "/home/db/file"))
	r.restoreFiles("home", true)

	r.Must(os.RemoveAll(r.a + "/home/db"))
	undo := r.Command("undo", "--by", "creator", "--since", "s", "--yes", r.a+"/home")
	undo.Env = append(undo.Environ(), "LCFS_FAULT=undo.stepped=kill")
	r.wantRefusal(undo, "--compress off")

	r.run("project", "set", r.a+"/home", "--compress", "default") // it may be turned on again
	r.Must(os.RemoveAll(r.a + "/home/db"))
	r.restoreFiles("home", true)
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
