package heal

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"lcfs/fs"
	"lcfs/test/cluster"
)

// TestLost has a file whose only copy is on a server that is away for a while, and is then given
// up. lcfs verify names it, also in a snapshot: at first as one that cannot be checked, then as
// lost. Programs get EIO, also those that had the file open.
func TestLost(t *testing.T) {
	w := NewCheckedCluster(t, cluster.Config{Masters: 1, Chunkservers: 2, Replicas: 1})
	const name = "f"
	w.Must(w.Write(name, 1<<20, 0, nil))
	w.Must(w.Command("snapshot", "create", "before").Run())
	var info fs.Info
	out, err := w.Command("info", "--json", filepath.Join(w.Mounts[0], name)).Output()
	w.Must(errors.Join(err, json.Unmarshal(out, &info)))
	holder := info.Chunks[0].Replicas[0].Server
	open, err := os.Open(filepath.Join(w.Mounts[1], name))
	w.Must(err)
	defer open.Close()

	w.Kill(t, holder)
	w.names(3, name, "has bytes that cannot be checked now")
	w.Must(w.Command("server", "remove", "--force", holder).Run())
	w.names(4, name, "has bytes that no replica has right")

	if _, err := open.ReadAt(make([]byte, 10), 0); !errors.Is(err, syscall.EIO) {
		t.Errorf("a program that had the file open gets %v", err)
	}
	if _, err := os.ReadFile(filepath.Join(w.Mounts[1], name)); !errors.Is(err, syscall.EIO) {
		t.Errorf("a program that opens the file gets %v", err)
	}
}

// TestVerifyLacking has a chunk whose replicas are all intact, but too few.
func TestVerifyLacking(t *testing.T) {
	w := NewCheckedCluster(t, cluster.Config{Masters: 1, Chunkservers: 2, Replicas: 1})
	w.Kill(t, "chunkserver-2")
	cluster.Wait(t, "the server to count as dead", func() error {
		out, _ := w.Command("status").Output() // the exit status is the health
		if !strings.Contains(string(out), " dead") {
			return errors.New(string(out))
		}
		return nil
	})
	w.Must(w.Write("f", 1<<10, 0, nil))
	w.Must(w.Command("verify", w.Mounts[0]).Run())
	w.Must(w.Command("set", "replicas=2").Run())
	verify := w.Command("verify", w.Mounts[0])
	out, _ := verify.CombinedOutput()
	if verify.ProcessState.ExitCode() != 3 || !strings.Contains(string(out), "1 of 2 wanted replicas exist") {
		t.Errorf("%v: %s", verify.ProcessState, out)
	}
}

// names waits until lcfs verify ends with a status and says something of a file, and checks that it
// says the same of the file in a snapshot.
func (w *CheckedCluster) names(status int, name, what string) {
	w.Helper()
	for _, dir := range []string{w.Mounts[0], filepath.Join(w.Mounts[0], ".snapshots", "before")} {
		want := filepath.Join(dir, name) + ": " + what
		cluster.Wait(w, "lcfs verify to say: "+want, func() error {
			out, err := w.Command("verify", dir).CombinedOutput()
			var exit *exec.ExitError
			if !errors.As(err, &exit) || exit.ExitCode() != status || !strings.Contains(string(out), want+"\n") {
				return fmt.Errorf("%w: %s", err, out)
			}
			return nil
		})
	}
}
