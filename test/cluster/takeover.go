package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// NewEmpty prepares a directory for mounts with a cluster of their own, and starts no process.
// Command then runs lcfs with its data and keys in that directory. The guard ends each mount that
// the test names with Adopt.
func NewEmpty(t testing.TB) *Cluster {
	t.Helper()
	c := startForTest(t, prepareCluster)
	env := []string{"LCFS_CONFIG=" + c.Dir + "/lcfs.toml", "LCFS_DATA_DIR=" + c.Dir + "/home/data",
		"LCFS_STATE_DIR=" + c.Dir + "/home/state"}
	err := errors.Join(os.WriteFile(c.Dir+"/env", []byte(strings.Join(env, "\n")), 0o644),
		os.WriteFile(c.Dir+"/lcfs.toml", nil, 0o644))
	for _, name := range []string{"run", "log", "home"} {
		err = errors.Join(err, os.Mkdir(filepath.Join(c.Dir, name), 0o755))
	}
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// Adopt gives a mount that the test has started a name such as mount-1, as scripts/cluster-up does.
func (c *Cluster) Adopt(t testing.TB, name, point string, holder int) {
	t.Helper()
	path := filepath.Join(c.Dir, "run", name)
	if err := errors.Join(os.WriteFile(path+".point", []byte(point+"\n"), 0o644),
		os.WriteFile(path+".pid", []byte(strconv.Itoa(holder)), 0o644)); err != nil {
		t.Fatal(err)
	}
}

// Struck reports whether a process has died at an armed fault point since the last call.
func (c *Cluster) Struck(point string) bool {
	found, _ := filepath.Glob(c.faultPointPath(point + ".[0-9]*"))
	return len(found) > 0 && os.Remove(found[0]) == nil
}
