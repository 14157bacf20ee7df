package projects

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/fs"
	"lcfs/test/cluster"
	"lcfs/test/harness"
	"lcfs/test/heal"
)

// TestUnmountOnFullCluster unmounts while stores through a mapping wait for room: first with a full
// state directory, and then with room there.
func TestUnmountOnFullCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for a full cluster")
	}
	t.Parallel()
	data := t.TempDir()
	disk, state := filepath.Join(data, "data", heal.Server(0)), filepath.Join(data, "state")
	heal.SmallDisk(t, disk, "900m")
	heal.SmallDisk(t, state, "1m")
	r := newRigIn(t, cluster.New(t, cluster.Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 1, Data: data}))
	r.ExpectLoss(t, "mount-1")
	r.fillDisk(disk)

	content := r.storeWithoutRoom("gone", 2*mib)
	r.wantFailure([]string{"umount", "--force", r.Mounts[0]}, "no space left on device", "make room on that disk")
	r.wantContent("gone", content)
	r.Signal(t, "mount-1", unix.SIGTERM)
	harness.Await(t, "the end of the mount", func() bool { return !r.Running("mount-1") })
	if logs := r.Logs(); !strings.Contains(logs, "are lost: "+r.dir+"/gone") {
		t.Errorf("the mount does not name the lost file:\n%s", logs)
	}
	r.awaitEvent("changes-lost")
	r.wantUnsent(0, "")

	r.Up(t)
	content = r.storeWithoutRoom("kept", 100*kib)
	r.wantFailure([]string{"umount", r.Mounts[0]}, "changes of 1 file wait in memory for room", "lcfs umount --force")
	r.wantContent("kept", content)
	r.wantFailure([]string{"umount", "--force", r.Mounts[0]}, "this machine keeps the changes of 1 file", "lost+found")
	r.wantUnsent(1, "")
	r.Kill(t, "master-1")
	r.wantFailure([]string{"status"}, "unsent  ", "wait on this machine")

	r.Up(t)
	r.wantUnsent(1, "room")
	r.wantFailure([]string{"sync", r.Mounts[0]}, "unsent changes of an earlier mount wait for room")
	r.Must(os.RemoveAll(filepath.Join(r.Mounts[0], "lost+found"))) // with the unfinished directory
	r.Must(unix.Mount("", disk, "", unix.MS_REMOUNT, "size=900m"))
	r.wantUnsent(0, "")
	saved, _ := filepath.Glob(filepath.Join(r.Mounts[0], "lost+found", "*", r.dir, "*")) // the pattern is right
	if len(saved) != 1 {
		t.Fatalf("lost+found has %q, want one file", saved)
	}
	if got, err := os.ReadFile(saved[0]); err != nil || !bytes.Equal(got, content) {
		t.Errorf("%s has %d other bytes, %v", saved[0], len(got), err)
	}
	r.awaitEvent("undone")
}

// fillDisk shrinks the tmpfs of the only chunkserver, and writes until the cluster is full.
func (r *rig) fillDisk(disk string) {
	var space unix.Statfs_t
	r.Must(unix.Statfs(disk, &space))
	r.Must(unix.Mount("", disk, "", unix.MS_REMOUNT, fmt.Sprint("size=", (space.Blocks-space.Bfree)*uint64(space.Bsize)+8*mib)))
	ballast := r.open(0, "ballast", os.O_WRONLY)
	cluster.Wait(r, "ENOSPC", func() error {
		_, err := ballast.Write(make([]byte, 4*mib))
		if err = errors.Join(err, ballast.Sync()); !errors.Is(err, unix.ENOSPC) {
			return fmt.Errorf("a write returns %v", err)
		}
		return nil
	})
	ballast.Close()
}

// storeWithoutRoom writes a file through a mapping, as a linker does, and returns its content.
func (r *rig) storeWithoutRoom(name string, size int64) []byte {
	content, mem := r.random(size), r.mapFile(name, size)
	copy(mem, content)
	r.Must(unix.Munmap(mem))
	return content
}

// wantFailure runs lcfs, which has to fail with these texts.
func (r *rig) wantFailure(args []string, texts ...string) {
	r.Helper()
	said, err := r.Command(args...).CombinedOutput()
	r.Logf("lcfs %s: %s", args, said)
	for _, text := range texts {
		if err == nil || !bytes.Contains(said, []byte(text)) {
			r.Fatalf("lcfs %s does not fail with %q: %v", args, text, err)
		}
	}
}

// wantUnsent waits until the status lists that many files of unsent changes, each with the text in
// its problem. It checks both forms of the status.
func (r *rig) wantUnsent(files int, problem string) {
	r.Helper()
	cluster.Wait(r, fmt.Sprintf("%d files of unsent changes with %q", files, problem), func() error {
		var s struct{ Unsent []fs.UnsentFile }
		out, _ := r.Command("status", "--json").Output() // the exit status is the health
		if err := json.Unmarshal(out, &s); err != nil || s.Unsent == nil || len(s.Unsent) != files {
			return fmt.Errorf("the JSON has %+v, %v", s.Unsent, err)
		}
		out, _ = r.Command("status").Output()
		for _, f := range s.Unsent {
			_, line, found := strings.Cut(string(out), "unsent  "+f.Path)
			if !found || f.Size == 0 || !strings.Contains(f.Problem, problem) || !strings.Contains(line, f.Problem) {
				return fmt.Errorf("the JSON has %+v, and the text is:\n%s", f, out)
			}
		}
		return nil
	})
}
