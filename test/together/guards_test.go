package together

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"lcfs/test/cluster"
)

// closeOldVersions makes two files private after a snapshot, one of them after it was replaced.
// Every mount must then refuse their old versions to a stranger.
func (r *rig) closeOldVersions() {
	dir := areas[0] + "/private"
	paths := []string{dir + "/kept", dir + "/replaced"}
	r.removeAll(dir)
	r.Must(os.Mkdir(filepath.Join(r.anyMount(), dir), 0o755))
	setModes := func(mode os.FileMode) {
		for _, path := range paths {
			r.Must(os.Chmod(filepath.Join(r.anyMount(), path), mode))
		}
	}
	for _, path := range paths {
		r.storeFile(path, 100)
	}
	setModes(0o644)
	snapshot := r.volumes[0].takeSnapshotOf(r.volumes)
	awaitReads := func(isRefused bool) {
		for _, mount := range r.Mounts {
			for _, path := range paths {
				cluster.Wait(r, "the present permissions to count in a snapshot", func() error {
					return checkStrangersRead(mount, filepath.Join(".snapshots", snapshot, path), isRefused)
				})
			}
		}
	}
	awaitReads(false)
	r.storeFile(paths[1], 100)
	setModes(0o600)
	r.disturb()
	awaitReads(true)
	setModes(0o644)
	awaitReads(false)
}

func checkStrangersRead(mount, path string, isRefused bool) error {
	read := exec.Command("setpriv", "--reuid=4242", "--regid=4242", "--clear-groups", "cksum", path)
	read.Dir, read.Env = mount, append(os.Environ(), "LC_ALL=C")
	out, err := read.CombinedOutput()
	if isRefused && strings.Contains(string(out), "Permission denied") {
		return nil
	}
	if !isRefused && err == nil {
		return nil
	}
	return fmt.Errorf("a stranger in %s gets %q (%v)", mount, out, err)
}

// shareWALDatabase has one mount keep an SQLite database open in WAL mode. The other mount must be
// refused, and must get all rows afterwards.
func (r *rig) shareWALDatabase() {
	dir, first := chooseOne(r, areas...)+"/wal", r.Rand.IntN(2)
	here, there := filepath.Join(r.Mounts[first], dir), filepath.Join(r.Mounts[1-first], dir)
	r.Must(os.Mkdir(here, 0o755))
	defer r.removeAll(dir)
	runElsewhere := func(sql string) (string, error) {
		out, err := exec.Command("sqlite3", there+"/db", sql).CombinedOutput()
		return strings.TrimSpace(string(out)), err
	}
	holder := cluster.StartProgram(r, here, exec.Command("sqlite3", here+"/db"), "\n.print @")
	holder.Expect("pragma journal_mode=wal; create table t(n); insert into t values(1);", "wal")
	r.disturb()
	if out, err := runElsewhere("insert into t values(10)"); err == nil || !strings.Contains(out, "locking protocol") {
		r.Fatalf("a second mount of a database in WAL mode gets %q (%v)", out, err)
	}
	holder.Expect("insert into t values(100);", "")
	holder.End()
	if out, err := runElsewhere("select sum(n) from t; pragma integrity_check"); out != "101\nok" {
		r.Fatalf("the next mount of a database in WAL mode gets %q (%v)", out, err)
	}
}
