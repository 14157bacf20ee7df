package cluster

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"

	"lcfs/test/harness"
)

// TestServerFaults kills and stops chunkservers while a file is written, and while it is read: the
// programs see a pause at most, and every byte is right. The moments are counted in bytes, so they
// do not depend on how fast the machine is.
func TestServerFaults(t *testing.T) {
	seed := harness.Seed(t)
	t.Logf("again with: scripts/test --seed %d -run=TestServerFaults ./test/cluster", seed)
	rnd := rand.New(rand.NewPCG(seed, 0))
	c := New(t, Config{Masters: 1, Chunkservers: 3, Replicas: 2, Mounts: 1})
	for _, fault := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP} {
		t.Run(map[syscall.Signal]string{syscall.SIGKILL: "killed", syscall.SIGSTOP: "stopped"}[fault],
			func(t *testing.T) {
				// Each file is written with all servers there: a second loss before
				// re-copying may be one too many.
				strike := func(doing string) (int64, string, func()) {
					victim, moment := fmt.Sprint("chunkserver-", 1+rnd.IntN(3)), rnd.Int64N(size)
					t.Logf("%s after %d bytes %s", victim, moment, doing)
					return moment, victim, func() { c.Signal(t, victim, fault) }
				}
				path := filepath.Join(c.Mounts[0], strconv.Itoa(int(fault)))
				sum := writeRandomFile(t, path+"-read", -1, nil)
				c.remount(t)
				moment, victim, do := strike("read")
				if !bytes.Equal(hashWhileReading(t, path+"-read", moment, do), sum) {
					t.Error("what was read is not what was written")
				}
				c.restore(t, victim, fault)

				moment, victim, do = strike("written")
				sum = writeRandomFile(t, path+"-written", moment, do)
				c.restore(t, victim, fault)
				c.remount(t)
				if !bytes.Equal(hashWhileReading(t, path+"-written", -1, nil), sum) {
					t.Error("what was written is not what is read back")
				}
			})
	}
}

const size = 128 << 20

// writeRandomFile makes a file of random bytes and syncs it, calls do once at bytes have been
// written, and returns the hash.
func writeRandomFile(t *testing.T, path string, at int64, do func()) []byte {
	t.Helper()
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	sum := sha256.New()
	random := rand.NewChaCha8(sha256.Sum256([]byte(path)))
	buf := make([]byte, 1<<20)
	for off := int64(0); off < size; off += int64(len(buf)) {
		if at >= off && at < off+int64(len(buf)) {
			do()
		}
		_, _ = random.Read(buf) // never fails
		sum.Write(buf)
		if _, err := f.Write(buf); err != nil {
			t.Fatalf("write at %d: %v", off, err)
		}
	}
	if err := f.Sync(); err != nil {
		t.Fatalf("fsync: %v", err)
	}
	return sum.Sum(nil)
}

// hashWhileReading hashes a file, and calls do once at bytes have been read.
func hashWhileReading(t *testing.T, path string, at int64, do func()) []byte {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	sum := sha256.New()
	if at >= 0 {
		if _, err := io.CopyN(sum, f, at); err != nil {
			t.Fatalf("read: %v", err)
		}
		do()
	}
	if _, err := io.Copy(sum, f); err != nil {
		t.Fatalf("read: %v", err)
	}
	return sum.Sum(nil)
}

// restore brings back a server that was killed or stopped, and waits until the cluster counts on
// it.
func (c *Cluster) restore(t *testing.T, name string, fault syscall.Signal) {
	t.Helper()
	if fault == syscall.SIGSTOP {
		c.Signal(t, name, syscall.SIGCONT)
	} else {
		c.Up(t)
	}
	Wait(t, name+" to be alive", func() error {
		s, err := c.Status()
		if err != nil {
			return err
		}
		for _, server := range s.Chunkservers {
			if server.ID == name && server.State == "alive" {
				return nil
			}
		}
		return fmt.Errorf("%+v", s.Chunkservers)
	})
}

// remount starts the mount's process anew, so that nothing is cached.
func (c *Cluster) remount(t *testing.T) {
	t.Helper()
	pid := c.pidOf(t, "mount-1")
	c.Signal(t, "mount-1", syscall.SIGTERM)
	Wait(t, "the mount to end", func() error { return checkEnded(pid) })
	c.Up(t)
}
