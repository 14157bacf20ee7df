package heal

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"lcfs/internal/status"
	"lcfs/test/cluster"
)

// TestBackupRestores makes a backup, lets a day pass, and restores the masters. During the day,
// programs delete and overwrite files, a mount compacts a chunk in spite of a named snapshot,
// another snapshot goes, and a server is drained. The unchanged files must be whole.
func TestBackupRestores(t *testing.T) {
	w := NewCheckedCluster(t, cluster.Config{Masters: 1, Chunkservers: 3, Replicas: 1})
	mnt, backup := w.Mounts[0], filepath.Join(w.Dir, "lcfs.backup")
	w.MustRun(w, "set", "erase-after=0s", "balance=off")
	w.Must(w.Write("past", 100_000, 0, nil))
	w.MustRun(w, "snapshot", "create", "last month")
	drained := w.findReplica("past")
	w.removeFiles("past")
	w.Remount(0)
	w.Must(w.Write("deleted", 100_000, 0, nil))
	w.Must(w.Write("overwritten", 100_000, 0, nil))
	w.Remount(0)
	var temporary []string
	for i := range 20 {
		w.Must(w.Write(fmt.Sprint(i), 100_000, 0, nil))
		if i%10 != 0 {
			temporary = append(temporary, fmt.Sprint(i))
		}
	}
	w.Remount(0)
	w.Sound()
	w.MustRun(w, "backup", backup)

	w.MustRun(w, "snapshot", "create", "morning") // nothing is garbage until this one goes
	w.removeFiles(append(temporary, "deleted")...)
	f, err := os.OpenFile(filepath.Join(mnt, "overwritten"), os.O_WRONLY, 0)
	w.Must(err)
	_, err = f.Write(make([]byte, 100_000))
	w.Must(errors.Join(err, f.Sync(), f.Close()))
	delete(w.Sums, "overwritten")
	w.MustRun(w, "snapshot", "create", "night")
	w.MustRun(w, "snapshot", "delete", "last month", "morning")
	w.AwaitStatus("compaction beside a snapshot", func(s *status.Cluster) bool {
		return s.Snapshots.Bytes == 200_000 && s.Snapshots.Garbage >= 1_800_000
	})
	w.MustRun(w, "snapshot", "delete", "night")
	// The new chunks have the zeros and the moved files.
	w.AwaitStatus("one held chunk", func(s *status.Cluster) bool { return s.Backups.HeldChunks == 1 && s.Chunks.Total == 3 })
	w.failBackups()
	if text := w.MustRun(w, "status"); !strings.Contains(text, "'lcfs backup' ") || !strings.Contains(text, "old chunks stay") {
		t.Errorf("the status does not show the backup:\n%s", text)
	}
	w.MustRun(w, "drain", drained)
	w.Kill(t, drained)
	w.Must(os.Remove(filepath.Join(w.Dir, "run", drained+".joined")))

	w.restore(backup)
	w.Must(os.Remove(filepath.Join(mnt, "deleted")))
	w.Must(os.Remove(filepath.Join(mnt, "overwritten")))
	w.drainAfterRestore(drained)
	w.ReadAll()

	w.MustRun(w, "set", "backup-every=1s")
	w.AwaitStatus("an automatic backup", func(s *status.Cluster) bool { return s.Backups.Automatic != nil })
	w.MustRun(w, "set", "backup-every=1d")
	automatic, _ := filepath.Glob(filepath.Join(w.Dir, "data", "master-1", "backups", "*.backup"))
	w.Must(os.Rename(automatic[0], backup))
	w.restore(backup)
	w.ReadAll()
}

// failBackups makes backups that are not saved. The hold of the earlier one must go on.
func (w *CheckedCluster) failBackups() {
	inside := filepath.Join(w.Mounts[0], "lcfs.backup")
	for _, c := range []struct{ file, stdout, want string }{
		{inside, os.DevNull, "is the volume of these masters"},
		{"", inside, "is the volume of these masters"},
		{"", "/dev/full", "o space left"},
	} {
		cmd, said := w.Command(strings.Fields("backup "+c.file)...), &strings.Builder{}
		out, err := os.OpenFile(c.stdout, os.O_WRONLY|os.O_CREATE, 0o600)
		w.Must(err)
		cmd.Stdout, cmd.Stderr = out, said
		if err := cmd.Run(); err == nil || !strings.Contains(said.String(), c.want) {
			w.Errorf("lcfs backup %s > %s: %v, %s", c.file, c.stdout, err, said)
		}
		w.Must(out.Close())
	}
}

// drainAfterRestore drains a dead server, which had the chunk of a snapshot that is gone since.
func (w *CheckedCluster) drainAfterRestore(server string) {
	const remedy = "lcfs snapshot delete 'last month'"
	w.AwaitStatus("the name of the snapshot", func(s *status.Cluster) bool {
		return s.Health == status.Degraded &&
			slices.ContainsFunc(s.Reasons, func(r status.Reason) bool { return strings.Contains(r.Remedy, remedy) })
	})
	if out, err := w.Command("drain", server).CombinedOutput(); err == nil || !strings.Contains(string(out), remedy) {
		w.Errorf("drain of a dead server with the only copy of a snapshot's chunk: %v, %s", err, out)
	}
	w.MustRun(w, "snapshot", "delete", "last month")
	w.MustRun(w, "drain", server)
	w.AwaitStatus("health", func(s *status.Cluster) bool { return s.Health == status.Healthy })
}

// restore loses the only master, and restores it.
func (w *CheckedCluster) restore(backup string) {
	w.End("mount-1")
	w.End("mount-2")
	w.Kill(w, "master-1")
	dir := filepath.Join(w.Dir, "data", "master-1")
	w.Must(os.RemoveAll(dir))
	w.MustRun(w, "restore", backup, "--data-dir", dir)
	w.Up(w)
}

func (w *CheckedCluster) removeFiles(names ...string) {
	for _, name := range names {
		w.Must(os.Remove(filepath.Join(w.Mounts[0], name)))
		delete(w.Sums, name)
	}
	w.MustRun(w, "sync", w.Mounts[0])
}

// findReplica returns a server that has the first chunk of a file.
func (w *CheckedCluster) findReplica(name string) string {
	var info struct {
		Chunks []struct{ Replicas []struct{ Server string } }
	}
	w.Must(json.Unmarshal([]byte(w.MustRun(w, "info", "--json", filepath.Join(w.Mounts[0], name))), &info))
	return info.Chunks[0].Replicas[0].Server
}
