package coding

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"lcfs/internal/status"
	"lcfs/test/cluster"
)

// TestFourServers follows chunks with two replicas through their life as shards. A program reads
// all the time.
func TestFourServers(t *testing.T) {
	r := newRig(t, cluster.Config{Masters: 1, Chunkservers: 4, Replicas: 2})
	r.awaitStored(2, 2.05)
	stop := r.keepReading()

	r.lcfs(0, "set", "coding=on")
	r.AwaitStatus("young chunks", func(s *status.Cluster) bool { return uncodedBytes(s, status.UncodedYoung) >= r.data })
	r.Must(r.lacksForm(form{whole: 2}))

	r.lcfs(0, "set", "coding-after=0s")
	cluster.Wait(r, "shards, while lcfs verify finds no fault", func() error {
		r.lcfs(0, "verify", r.Mounts[1])
		return r.lacksForm(form{shards: 3})
	})
	r.Whole()
	r.awaitStored(1.5, 1.55)
	r.checkReports()

	r.flipBit("parity 1", func() { r.wantWords(r.lcfs(4, "scrub"), " 1 damaged") })
	r.flipBit("data 2", func() { r.checkFiles(1) })
	stop()
	r.flipBit("data 1", func() { r.wantWords(r.lcfs(4, "scrub"), " 1 damaged") })
	r.flipBit("parity 1", func() { r.wantWords(r.lcfs(4, "verify", r.Mounts[1]), " 1 damaged", "parity 1") })
	r.keepReading()

	r.stopServer(r.holder("large", "data 1").server)
	r.killServer(r.holder("large", "data 2").server)
	r.drain(r.holder("large", "parity 1").server)

	r.lcfs(0, "set", "coding=off") // each of the three servers has a shard of each chunk
	r.awaitForm(form{whole: 2})
	r.AwaitStatus("no shards", func(s *status.Cluster) bool { return s.Coding.Chunks == 0 && s.Coding.Left == 0 })
	r.Sound()
	r.ReadAll()
}

// uncodedBytes returns the bytes that stay whole for a reason.
func uncodedBytes(s *status.Cluster, why string) int64 {
	for _, u := range s.Coding.Uncoded {
		if u.Why == why {
			return int64(u.Bytes)
		}
	}
	return 0
}

// awaitStored waits until the chunkservers' disks hold so many bytes for each byte in files.
func (r *rig) awaitStored(from, to float64) {
	r.Helper()
	cluster.Wait(r, fmt.Sprintf("the servers to hold %v to %v times the data", from, to), func() error {
		if ratio := float64(r.stored()) / float64(r.data); ratio < from || ratio > to {
			return fmt.Errorf("they hold %.3f times, in %+v", ratio, r.replicas())
		}
		return nil
	})
}

// checkReports compares lcfs status, df and lcfs verify with the disks, which hold only 2+1 shards.
func (r *rig) checkReports() {
	r.Helper()
	chunks, onDisks := len(r.forms()), uint64(0)
	for _, p := range r.replicas() {
		onDisks += uint64(p.size)
	}
	c := r.AwaitStatus("all chunks as coded", func(s *status.Cluster) bool {
		return s.Health == status.Healthy && s.Coding.Chunks == uint64(chunks) && s.Coding.Left == 0
	}).Coding
	if c.Code != "2+1" || c.Hindrance != "" || c.Stored != onDisks || c.Freed != 2*c.Bytes-onDisks ||
		int64(c.Bytes) < r.data {
		r.Errorf("the status has %+v, the disks have %d bytes of shards", c, onDisks)
	}
	r.wantWords(r.lcfs(0, "status"), "2+1", "frees")
	r.wantWords(r.lcfs(0, "verify", r.Mounts[1]), fmt.Sprintf("%d good, 0 damaged, 0 not reached", 3*chunks))
	cluster.Wait(r, "df to show the size of the files", func() error {
		var df syscall.Statfs_t
		err := syscall.Statfs(r.Mounts[1], &df)
		if used := int64(df.Blocks-df.Bfree) * df.Frsize; err == nil && (used < r.data || used > r.data*105/100) {
			err = fmt.Errorf("it shows %d for %d", used, r.data)
		}
		return err
	})
}

// flipBit flips a bit in a shard of the large file, lets find come across it, and waits until the
// shard is as before.
func (r *rig) flipBit(shard string, find func()) {
	r.Helper()
	r.Remount(1) // lcfs info shows what the mount has cached
	p := r.holder("large", shard)
	want, err := os.ReadFile(p.path)
	r.Must(err)
	at, bit := r.Rand.Int64N(p.size), r.Rand.IntN(8)
	r.Logf("bit %d of byte %d flips in %s, which is %s", bit, at, p.path, shard)
	f, err := os.OpenFile(p.path, os.O_WRONLY, 0)
	r.Must(err)
	_, err = f.WriteAt([]byte{want[at] ^ 1<<bit}, at)
	r.Must(errors.Join(err, f.Close()))

	find()
	cluster.Wait(r, "the shard to be repaired", func() error {
		for _, q := range r.replicas() {
			if got, _ := os.ReadFile(q.path); q.chunk == p.chunk && bytes.Equal(got, want) {
				return nil
			}
		}
		return errors.New("no server has its bytes")
	})
	r.awaitForm(form{shards: 3})
	r.Sound()
}

// stopServer reads all files while a chunkserver hangs.
func (r *rig) stopServer(server string) {
	r.Helper()
	r.Signal(r, server, syscall.SIGSTOP)
	r.checkFiles(1)
	r.Signal(r, server, syscall.SIGCONT)
	r.awaitHealth()
	r.awaitForm(form{shards: 3})
}

// killServer reads all files while a chunkserver is dead. The other servers rebuild its shards.
// After its return, one of each two equal shards goes.
func (r *rig) killServer(server string) {
	r.Helper()
	r.Kill(r, server)
	r.checkFiles(1)
	r.away = server
	r.awaitForm(form{shards: 3})
	r.Sound()
	r.away = ""
	r.ReadAll() // starts the server
	r.awaitHealth()
	r.awaitForm(form{shards: 3})
}

func (r *rig) awaitHealth() {
	r.Helper()
	r.AwaitStatus("health", func(s *status.Cluster) bool { return s.Health == status.Healthy })
}

// drain takes a chunkserver out for good.
func (r *rig) drain(server string) {
	r.Helper()
	r.lcfs(0, "drain", server)
	r.Kill(r, server)
	r.Must(os.Remove(filepath.Join(r.Dir, "run", server+".joined")))
	r.away = server
	r.lcfs(0, "verify", r.Mounts[1]) // at once
	r.awaitForm(form{shards: 3})
}

// TestTwoLosses: replicas=3 stays whole on four servers, and becomes 2+2 on five. The files then
// outlast the loss of both data shards.
func TestTwoLosses(t *testing.T) {
	r := newRig(t, cluster.Config{Masters: 1, Chunkservers: 4, Replicas: 3})
	r.keepReading()
	r.lcfs(0, "set", "coding=on", "coding-after=0s")
	c := r.AwaitStatus("that no code fits", func(s *status.Cluster) bool {
		return uncodedBytes(s, status.UncodedCluster) >= r.data
	}).Coding
	if c.Hindrance == "" || c.Remedy == "" {
		t.Errorf("the status gives no reason: %+v", c)
	}
	r.wantWords(r.lcfs(0, "status"), c.Hindrance)
	r.Must(r.lacksForm(form{whole: 3}))

	r.Up(t, "--chunkservers", "5")
	r.awaitForm(form{shards: 4})
	r.awaitStored(2, 2.07)
	for _, p := range []replica{r.holder("large", "data 1"), r.holder("large", "data 2")} {
		r.Kill(t, p.server)
	}
	r.checkFiles(1)
	r.lcfs(3, "verify", r.Mounts[1])
	r.ReadAll() // starts the servers
	r.awaitHealth()
	r.awaitForm(form{shards: 4})
	r.Sound()
}

// TestSmallChunks: each short session leaves a chunk that is too small for shards. A mount merges
// these chunks, and the result becomes shards.
func TestSmallChunks(t *testing.T) {
	r := newEmptyRig(t, cluster.Config{Masters: 1, Chunkservers: 4, Replicas: 2})
	for i := range 3 {
		r.write(fmt.Sprint(i), least/2)
		r.Remount(0)
	}
	r.lcfs(0, "set", "coding=on", "coding-after=0s")
	r.AwaitStatus("one chunk", func(s *status.Cluster) bool { return s.Chunks.Total == 1 })
	r.Remount(0) // the chunk would close by itself after two minutes
	r.Remount(1)
	r.awaitForm(form{shards: 3})
	r.awaitStored(1.5, 1.55)
	r.checkFiles(1)
}
