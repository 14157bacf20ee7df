package cli

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"lcfs/pkg/pki"
	"lcfs/test/cluster"
)

// TestGrow runs the cluster that a mount has made for itself as services on the same directories,
// and adds servers: old chunks get more replicas by themselves, nothing that was on a disk changes,
// and a master that is lost is not missed.
func TestGrow(t *testing.T) {
	h := newHome(t)
	first := h.mount(t, "first")
	must(t, os.WriteFile(first+"/small", []byte("small"), 0o600))
	must(t, os.WriteFile(first+"/big", make([]byte, 9<<20), 0o600))
	want, err := cluster.Manifest(first)
	must(t, err)
	h.run(t, "umount", first)
	cluster.Wait(t, "the cluster to end with its mount", func() error { return errors.Join(stillRunningErrors(mountPIDs(t, h))...) })
	chunks := chunkFiles(t, h.path("@/data/chunkserver-1"))

	master := h.serve(t, "master-1", "master", "--data-dir", "@/data/master")
	addr := h.master(t)
	h.serve(t, "chunkserver-1", "chunkserver", "--disk", "@/data/chunkserver-1", "--master", addr)
	for _, n := range []string{"2", "3"} {
		h.serve(t, "chunkserver-"+n, "chunkserver", "--disk", "@/disk"+n, "--join",
			h.run(t, "token", "create", "--role", "chunkserver"))
		h.serve(t, "master-"+n, "master", "--id", "master-"+n, "--data-dir", "@/master"+n, "--join",
			h.run(t, "token", "create", "--role", "master"))
	}
	cluster.Wait(t, "three replicas of every chunk", func() error {
		out, err := h.command("status").CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	for _, disk := range []string{"@/data/chunkserver-1", "@/disk2", "@/disk3"} {
		if got := chunkFiles(t, h.path(disk)); !maps.Equal(got, chunks) {
			t.Errorf("%s has the chunks %v, want %v", disk, got, chunks)
		}
	}
	// once it has waited for a mount that might be ending there
	refused, said := h.command("mount", first), new(bytes.Buffer)
	refused.Stderr = said
	must(t, refused.Start())
	cluster.Wait(t, "the new masters to vote", func() error {
		votes := 0
		for _, name := range []string{"1", "2", "3"} { // whoever leads says it
			log, err := os.ReadFile(h.path("@/master-" + name + ".log"))
			if err != nil {
				return err
			}
			votes += strings.Count(string(log), "master votes")
		}
		if votes < 2 {
			return fmt.Errorf("%d do", votes)
		}
		return nil
	})
	if err := refused.Wait(); err == nil || !strings.Contains(said.String(), "mount with --master") {
		t.Errorf("a mount of the services' directory ends with %v and says %s", err, said)
	}
	h.run(t, "mount", "--master", h.master(t), first)
	must(t, master.Process.Kill())
	got, err := cluster.Manifest(first)
	must(t, err)
	if !maps.Equal(got, want) {
		t.Errorf("the files are %v, were %v", got, want)
	}
	must(t, os.WriteFile(first+"/new", []byte("new"), 0o600))
	h.run(t, "umount", first)
}

func stillRunningErrors(pids []int) (errs []error) {
	for _, pid := range pids {
		errs = append(errs, fmt.Errorf("process %d is still there", pid))
	}
	return errs
}

// chunkFiles returns the SHA-256 of the chunks on a disk.
func chunkFiles(t *testing.T, disk string) map[string]string {
	t.Helper()
	all, err := cluster.Manifest(filepath.Join(disk, "chunks"))
	must(t, err)
	maps.DeleteFunc(all, func(name, _ string) bool { return !strings.HasSuffix(name, ".chunk") })
	return all
}

// serve runs a server on free ports until the test ends, and returns when it is ready.
func (h *home) serve(t *testing.T, name string, args ...string) *exec.Cmd {
	t.Helper()
	cmd := h.command(append(args, "--listen", "127.0.0.1:0", "--gossip", "127.0.0.1:0", "--http", "")...)
	path := h.path("@/" + name + ".log")
	log, err := os.Create(path)
	must(t, err)
	defer log.Close()
	cmd.Stderr = log
	must(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Signal(os.Interrupt) // it may have ended
		_ = cmd.Wait()
		if b, err := os.ReadFile(path); t.Failed() {
			t.Logf("%s: %s %v", name, b, err)
		}
	})
	cluster.Wait(t, name+" to be ready", func() error {
		if b, err := os.ReadFile(path); err != nil || !strings.Contains("\n"+string(b), "\nready\n") {
			return fmt.Errorf("%w: %s", errors.Join(err, os.ErrNotExist), b)
		}
		return nil
	})
	return cmd
}

// master is where the first master is.
func (h *home) master(t *testing.T) string {
	t.Helper()
	token, err := pki.ParseToken(h.run(t, "token", "create", "--role", "client"))
	must(t, err)
	return token.Masters[0]
}
