package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestCluster follows a cluster with two mounts through what a team does: one copies a source tree
// in, the other finds it, everything is stopped and comes back.
func TestCluster(t *testing.T) {
	c := New(t, Config{Masters: 1, Chunkservers: 3, Replicas: 2, Mounts: 2})
	t.Run("status", func(t *testing.T) { checkStatus(t, c) })

	goroot, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		t.Fatal(err)
	}
	source, part := filepath.Join(strings.TrimSpace(string(goroot)), "src", "net"), "http"
	if out, err := exec.Command("cp", "-a", source, filepath.Join(c.Mounts[0], "src")).CombinedOutput(); err != nil {
		t.Fatalf("cp: %v\n%s", err, out)
	}
	want, err := Manifest(source)
	if err != nil {
		t.Fatal(err)
	}
	expectManifest(t, want, filepath.Join(c.Mounts[1], "src"))

	if out, err := exec.Command(filepath.Join(c.root, "scripts", "cluster-down"), "--dir",
		c.Dir).CombinedOutput(); err != nil {
		t.Fatalf("cluster-down: %v\n%s", err, out)
	}
	if mounts, err := os.ReadFile("/proc/mounts"); err != nil || strings.Contains(string(mounts), c.Dir) {
		t.Errorf("still mounted after cluster-down, or %v", err)
	}
	c.Up(t)
	if want, err = Manifest(filepath.Join(source, part)); err != nil {
		t.Fatal(err)
	}
	expectManifest(t, want, filepath.Join(c.Mounts[0], "src", part))
}

// TestEleventhMaster: a cluster that replaces its masters reaches high numbers.
func TestEleventhMaster(t *testing.T) {
	c := New(t, Config{Masters: 1, Chunkservers: 1, Replicas: 1})
	for n := 2; n <= 10; n++ {
		if err := os.WriteFile(fmt.Sprintf("%s/run/master-%d.left", c.Dir, n), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c.Up(t, "--masters", "11")
}

func expectManifest(t *testing.T, want map[string]string, dir string) {
	t.Helper()
	got, err := Manifest(dir)
	if err != nil {
		t.Fatal(err)
	}
	if len(got) != len(want) {
		t.Errorf("%s has %d names, want %d", dir, len(got), len(want))
	}
	wrong := 0
	for path, w := range want {
		if got[path] != w {
			if wrong++; wrong <= 5 {
				t.Errorf("%s is %q, want %q", path, got[path], w)
			}
		}
	}
	if wrong > 5 {
		t.Errorf("%d names differ", wrong)
	}
}

// checkStatus holds the fields of `lcfs status --json` that docs/reference/scripting.md has.
func checkStatus(t *testing.T, c *Cluster) {
	Wait(t, "the cluster to be healthy", func() error {
		if s, err := c.Status(); err != nil || s.Health != "HEALTHY" {
			return errors.Join(err, errors.New(s.Health))
		}
		return nil
	})
	out, err := c.Command("status", "--json").Output()
	if err != nil {
		t.Fatal(err)
	}
	var got map[string]any
	if err := json.Unmarshal(out, &got); err != nil {
		t.Fatalf("%v in %s", err, out)
	}
	for list, fields := range map[string]string{
		"masters":      "id addr leader alive votes certificate_ends",
		"chunkservers": "id state addr zone chunks used capacity failed_disks trouble sick_disks certificate_ends",
		"chunks":       "total healthy under_replicated damaged",
		"recopies":     "running queued verified_bytes_total",
		"sessions": "id client mount host state volume_lease leases recalled_leases unsettled oldest_unsettled_s " +
			"certificate_ends forgeable",
		"reasons": "health server what remedy", // that there is one master only
	} {
		first := got[list]
		if all, ok := first.([]any); ok && len(all) > 0 {
			first = all[0]
		}
		object, ok := first.(map[string]any)
		if !ok {
			t.Errorf("%s is %v", list, got[list])
			continue
		}
		for field := range strings.FieldsSeq(fields) {
			if _, ok := object[field]; !ok {
				t.Errorf("%s has no %s: %v", list, field, object)
			}
		}
	}
	if _, ok := got["lost_found"].([]any); !ok {
		t.Errorf("lost_found is %v", got["lost_found"])
	}
	s, err := c.Status()
	if err != nil || len(s.Masters) != 1 || s.Masters[0].ID != "master-1" || len(s.Chunkservers) != 3 ||
		len(s.Sessions) != 2 {
		t.Errorf("status is %+v, %v; want master-1, 3 chunkservers, 2 sessions", s, err)
	}
}

// TestTokens holds that a token works once, for its role, in its cluster and in its time.
func TestTokens(t *testing.T) {
	c := New(t, Config{Chunkservers: 1, Replicas: 1})
	token := func(args ...string) string {
		t.Helper()
		out, err := c.Command(append([]string{"token", "create"}, args...)...).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return strings.TrimSpace(string(out))
	}
	refused := func(why, token, role string) {
		t.Helper()
		dir := t.TempDir()
		args := []string{"chunkserver", "--join", token, "--disk", dir, "--listen", "127.0.0.1:0", "--gossip", "",
			"--http", ""}
		if role == "client" {
			args = []string{"mount", "-f", "--join", token, "--state-dir", dir, t.TempDir()}
		}
		cmd := c.Command(args...)
		cmd.Env = os.Environ()
		out, err := cmd.CombinedOutput()
		var exit *exec.ExitError
		if !errors.As(err, &exit) || exit.ExitCode() != 1 || !strings.HasPrefix(string(out), "lcfs: ") ||
			strings.Count(string(out), "\n") != 1 {
			t.Errorf("%s token: %v\n%s", why, err, out)
		}
		if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
			t.Errorf("%s token left %v, %v", why, left, err)
		}
	}
	short, made := token("--role", "chunkserver", "--ttl", "1s"), time.Now()
	refused("wrong role's", token("--role", "client"), "chunkserver")
	refused("wrong role's", token("--role", "chunkserver"), "client")
	refused("mangled", token("--role", "chunkserver")+"x", "chunkserver")
	used := token("--role", "chunkserver")
	c.join(t, used)
	refused("used", used, "chunkserver")
	// its life, by the clock of this machine
	time.Sleep(time.Until(made.Add(1100 * time.Millisecond)))
	refused("expired", short, "chunkserver")
}

// join starts one more chunkserver with a token, as cluster-up would.
func (c *Cluster) join(t *testing.T, token string) {
	t.Helper()
	dir := filepath.Join(c.Dir, "data", "extra")
	cmd := c.Command("chunkserver", "--join", token, "--disk", dir, "--listen", "127.0.0.1:0", "--gossip", "", "--http",
		"")
	cmd.Env = os.Environ()
	log := filepath.Join(c.Dir, "log", "extra.log")
	f, err := os.Create(log)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	cmd.Stderr = f
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	Wait(t, "the chunkserver to join", func() error {
		if b, err := os.ReadFile(log); err != nil || !strings.Contains(string(b), "ready") {
			return fmt.Errorf("%w: %s", errors.ErrUnsupported, b)
		}
		return nil
	})
	if err := cmd.Process.Kill(); err != nil {
		t.Error(err)
	}
	_ = cmd.Wait() // killed
}

// TestDownSparesOtherProcess: a server has died, and another process of lcfs has got its id.
func TestDownSparesOtherProcess(t *testing.T) {
	root, err := sourceTree()
	other := exec.Command("sleep", "600")
	other.Args[0] = "lcfs"
	if err := errors.Join(err, other.Start()); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = other.Process.Kill(), other.Wait() }() // the error is the signal
	c, pid := &Cluster{Dir: t.TempDir()}, other.Process.Pid
	name := filepath.Join(c.Dir, "run", "master-1")
	if err := errors.Join(os.Mkdir(filepath.Dir(name), 0o755), os.WriteFile(name+".pid", fmt.Appendln(nil, pid), 0o644),
		os.WriteFile(name+".start", fmt.Appendln(nil, pid, 1), 0o644)); err != nil {
		t.Fatal(err)
	}
	if c.Running("master-1") {
		t.Error("the server counts as running")
	}
	out, err := exec.Command(filepath.Join(root, "scripts", "cluster-down"), "--dir", c.Dir).CombinedOutput()
	if err != nil || checkEnded(pid) == nil {
		t.Errorf("cluster-down has ended the other process, or failed: %v, %s", err, out)
	}
}
