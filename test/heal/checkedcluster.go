package heal

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/test/cluster"
	"lcfs/test/harness"
)

// CheckedCluster is a cluster with two mounts, and the files that have to be in it.
type CheckedCluster struct {
	*testing.T
	*cluster.Cluster
	Rand *rand.Rand
	Sums map[string]string // SHA-256 by name
}

// NewCheckedCluster starts a cluster with two mounts, which ends with the test. LCFS_TEST_SEED
// seeds Rand.
func NewCheckedCluster(t *testing.T, config cluster.Config) *CheckedCluster {
	seed := harness.Seed(t)
	dir, _ := os.Getwd() // only for the hint
	t.Logf("again with: scripts/test --seed %d -run=%s ./test/%s", seed, t.Name(), filepath.Base(dir))
	config.Mounts = 2
	return &CheckedCluster{t, cluster.New(t, config), rand.New(rand.NewPCG(seed, 0)), map[string]string{}}
}

// SmallDisk mounts a tmpfs of a size such as 640m at dir, until the test ends. Call it before
// NewCheckedCluster, so that the cluster ends first.
func SmallDisk(t *testing.T, dir, size string) {
	if why := cluster.Unavailable(); why != "" {
		t.Skip(why)
	}
	if err := errors.Join(os.MkdirAll(dir, 0o755), syscall.Mount("tmpfs", dir, "tmpfs", 0, "size="+size)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, 0); err != nil {
			t.Error(err)
		}
	})
}

// Server returns the name of a chunkserver; the first has the number 0.
func Server(i int) string { return fmt.Sprint("chunkserver-", i+1) }

// Write makes a file of random bytes in the first mount and syncs it. It calls do, if set, once
// at bytes have been written.
func (w *CheckedCluster) Write(name string, size, at int64, do func()) error {
	f, err := os.Create(filepath.Join(w.Mounts[0], name))
	if err != nil {
		return err
	}
	defer f.Close()
	sum, random := sha256.New(), rand.NewChaCha8(sha256.Sum256([]byte(name)))
	buf := make([]byte, 1<<20)
	for off := int64(0); off < size; off += int64(len(buf)) {
		if do != nil && at < off+int64(len(buf)) {
			do()
			do = nil
		}
		buf = buf[:min(int64(len(buf)), size-off)]
		_, _ = random.Read(buf) // never fails
		sum.Write(buf)
		if _, err := f.Write(buf); err != nil {
			return err
		}
	}
	w.Sums[name] = fmt.Sprintf("%x", sum.Sum(nil))
	return f.Sync()
}

// Read compares a file, as a mount gives it, with what was written.
func (w *CheckedCluster) Read(mount int, name string) error {
	f, err := os.Open(filepath.Join(w.Mounts[mount], name))
	if err != nil {
		return err
	}
	defer f.Close()
	sum := sha256.New()
	if _, err := io.Copy(sum, f); err != nil {
		return err
	}
	if got := fmt.Sprintf("%x", sum.Sum(nil)); got != w.Sums[name] {
		return fmt.Errorf("%s has the hash %s, want %s", name, got, w.Sums[name])
	}
	return nil
}

// Sound waits until no chunk lacks a replica, and every replica of every file is right on its disk.
func (w *CheckedCluster) Sound() {
	w.Helper()
	began := time.Now()
	w.Whole()
	w.Logf("all replicas after %v", time.Since(began))
	cluster.Wait(w, "everything to be right on all disks", func() error {
		out, err := w.Command("verify", w.Mounts[0]).CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	w.Logf("all verified after %v", time.Since(began))
}

// ReadAll reads every file in a mount that has nothing in its cache. Servers that were killed are
// there again.
func (w *CheckedCluster) ReadAll() {
	w.Helper()
	w.Remount(1)
	for name := range w.Sums {
		if err := w.Read(1, name); err != nil {
			w.Error(err)
		}
	}
}

// Whole waits until every chunk has its replicas. Servers may be dead, and disks have failed.
func (w *CheckedCluster) Whole() {
	w.Helper()
	cluster.Wait(w, "every chunk to have its replicas", func() error {
		s, err := w.Status()
		if err != nil || s.Health != "HEALTHY" && s.Health != "DEGRADED" || s.Chunks.Total == 0 ||
			s.Chunks.Healthy != s.Chunks.Total || s.Chunks.Damaged > 0 {
			return errors.Join(err, fmt.Errorf("%+v", s))
		}
		return nil
	})
}

// Remount starts a mount's process anew, so that nothing is cached there and its chunks are closed.
func (w *CheckedCluster) Remount(mount int) {
	w.Helper()
	w.End(fmt.Sprint("mount-", mount+1))
	w.Up(w)
}

// End ends a process as its service would.
func (w *CheckedCluster) End(name string) {
	w.Helper()
	w.Signal(w, name, syscall.SIGTERM)
	cluster.Wait(w, name+" to end", func() error {
		if w.Running(name) {
			return errors.New("it is still there")
		}
		return nil
	})
}

// Leader waits until a master leads, and returns its name.
func (w *CheckedCluster) Leader() string {
	w.Helper()
	return w.AwaitLeader(w)
}

// AwaitStatus waits until good accepts the cluster's status, and returns that status.
func (w *CheckedCluster) AwaitStatus(what string, good func(*status.Cluster) bool) (s status.Cluster) {
	w.Helper()
	cluster.Wait(w, "the status to show "+what, func() error {
		out, _ := w.Command("status", "--json").Output() // the exit status is the health
		s = status.Cluster{}
		if err := json.Unmarshal(out, &s); err != nil || !good(&s) {
			return errors.Join(err, fmt.Errorf("it is %s", out))
		}
		return nil
	})
	return s
}

// Votes waits until masters have been made voters so many times in all.
func (w *CheckedCluster) Votes(times int) {
	w.Helper()
	cluster.Wait(w, "masters to vote", func() error {
		n := 0
		for i := range 3 { // whoever leads says it
			log, err := os.ReadFile(filepath.Join(w.Dir, "log", fmt.Sprintf("master-%d.log", i+1)))
			if err != nil {
				return err
			}
			n += strings.Count(string(log), "master votes")
		}
		if n < times {
			return fmt.Errorf("%d do", n)
		}
		return nil
	})
}

// Must ends the test if there is an error.
func (w *CheckedCluster) Must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

// Change writes a file anew, in its place.
func (w *CheckedCluster) Change(path string, f func([]byte) []byte) {
	w.Helper()
	b, err := os.ReadFile(path)
	w.Must(err)
	if len(b) > 0 {
		b = f(b)
	}
	w.Must(os.WriteFile(path, b, 0o600))
}
