package coding

import (
	"crypto/aes"
	"crypto/cipher"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/test/cluster"
	"lcfs/test/harness"
	"lcfs/test/heal"
)

const (
	mib, gib = 1 << 20, 1 << 30
	rounds   = 3
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// TestMeasure measures the room that shards take, and the speed of conversion and of reads, with
// replicas=2. It prints the figures, and wants a machine that does nothing else.
func TestMeasure(t *testing.T) {
	size := int64(harness.EnvNumber(t, "LCFS_TEST_GIB", 0)) * gib
	if size == 0 {
		t.Skip("LCFS_TEST_GIB is not set")
	}
	var df syscall.Statfs_t
	err := syscall.Statfs(os.TempDir(), &df)
	if free, need := int64(df.Bavail)*df.Frsize, size*9/4+4*gib; err != nil || free < need {
		t.Fatalf("%s has %d GiB free, %v; this needs %d GiB, there or in TMPDIR", os.TempDir(), free/gib, err, need/gib)
	}
	for _, c := range []struct {
		servers int
		most    float64
	}{{4, 1.55}, {5, 1.4}} {
		t.Run(fmt.Sprint(c.servers, "servers"), func(t *testing.T) {
			block, _ := aes.NewCipher(make([]byte, 16)) // a valid key
			m := &meter{random: cipher.NewCTR(block, make([]byte, aes.BlockSize)), buf: make([]byte, mib),
				rig: &rig{CheckedCluster: heal.NewCheckedCluster(t,
					cluster.Config{Masters: 1, Chunkservers: c.servers, Replicas: 2})}}
			m.coded = form{shards: c.servers - 1}
			m.measure(size, c.most)
		})
	}
}

// meter writes and reads much faster than a CheckedCluster, so that lcfs gets the processors.
type meter struct {
	*rig
	random cipher.Stream
	buf    []byte
	coded  form
}

type file struct {
	name string
	sum  uint32
}

func (m *meter) say(format string, args ...any) { fmt.Printf(m.Name()+": "+format+"\n", args...) }

func (m *meter) measure(size int64, most float64) {
	sample := min(size/2, gib)
	coded := m.fill("sample", sample, 64*mib, 64*mib)
	large := m.fill("large", size*3/4-sample, 16*mib, 256*mib)
	medium := m.fill("medium", size/5, 128<<10, 8*mib)
	small := m.fill("small", size/20, 1, 128<<10)
	m.Remount(0)
	m.Whole()
	m.say("%.2f GiB in %d large files (75 %% of the bytes), %d below 8 MiB (20 %%) and %d below 128 KiB (5 %%)",
		float64(m.data)/gib, len(coded)+len(large), len(medium), len(small))
	m.say("as replicas, the servers hold %.3f times the data", float64(m.stored())/float64(m.data))

	m.timeConversion()
	c := m.AwaitStatus("the end of the conversion", func(s *status.Cluster) bool {
		return s.Coding.Left == 0 && s.Coding.Chunks == uint64(len(m.forms()))
	}).Coding
	ratio := float64(m.stored()) / float64(m.data)
	m.say("as %s shards, the servers hold %.3f times the data; not coded: %+v", c.Code, ratio, c.Uncoded)
	if ratio > most {
		m.Errorf("want at most %v times", most)
	}

	m.lcfs(0, "set", "coding-after=24h", "balance=gentle")
	whole := m.fill("young", sample, 64*mib, 64*mib)
	m.Remount(0)
	m.read(slices.Concat(medium[:min(len(medium), 100)], small[:min(len(small), 1000)]))
	m.timeReads(whole, coded)
}

// fill writes files with sizes between from and to, and about so many bytes in all.
func (m *meter) fill(dir string, bytes, from, to int64) (files []file) {
	m.Must(os.Mkdir(filepath.Join(m.Mounts[0], dir), 0o755))
	for end := m.data + bytes; m.data < end; {
		made := file{name: filepath.Join(dir, fmt.Sprint(len(files)))}
		f, err := os.Create(filepath.Join(m.Mounts[0], made.name))
		m.Must(err)
		for left := min(from+m.Rand.Int64N(to-from+1), end-m.data); left > 0 && err == nil; left -= mib {
			b := m.buf[:min(left, mib)]
			m.random.XORKeyStream(b, b)
			made.sum = crc32.Update(made.sum, castagnoli, b)
			m.data += int64(len(b))
			_, err = f.Write(b)
		}
		m.Must(errors.Join(err, f.Close()))
		files = append(files, made)
	}
	m.lcfs(0, "sync", m.Mounts[0])
	return files
}

// timeConversion converts at the default pace for a minute or half of the data, and the rest with
// balance=fast. A chunk counts when it has all its shards.
func (m *meter) timeConversion() {
	lengths, all := map[string]int64{}, int64(0)
	for _, p := range m.replicas() {
		all += p.size - lengths[p.chunk]
		lengths[p.chunk] = p.size
	}
	done := int64(0)
	phase := func(what string, enough func(took time.Duration) bool) {
		began, before, last := time.Now(), done, time.Now()
		for done < all && !enough(last.Sub(began)) {
			time.Sleep(100 * time.Millisecond)
			m.emptyTrash()
			now := int64(0)
			for chunk, f := range m.forms() {
				if f.shards >= m.coded.shards {
					now += lengths[chunk]
				}
			}
			if now > done {
				done, last = now, time.Now()
			} else if time.Since(last) > 3*time.Minute {
				m.Fatalf("the conversion stands still: %v", m.lacksForm(m.coded))
			}
		}
		took := last.Sub(began).Seconds()
		m.say("conversion %s: %.0f MiB/s (%d MiB in %.1f s)", what, float64(done-before)/mib/took, (done-before)/mib, took)
	}
	syscall.Sync()
	m.lcfs(0, "set", "coding=on", "coding-after=0s", "erase-after=0s")
	phase("at the default pace", func(took time.Duration) bool { return took >= time.Minute || done >= all/2 })
	m.lcfs(0, "set", "balance=fast")
	phase("with balance=fast", func(time.Duration) bool { return false })
	m.Remount(0) // a mount may have merged small chunks into one that is still open
	m.Remount(1)
	m.awaitForm(m.coded)
}

// reading is the result of one pass over some files.
type reading struct {
	rate    float64 // MiB/s
	longest time.Duration
}

// read reads files from the second mount, a MiB at a time, and checks them.
func (m *meter) read(files []file) (got reading) {
	began, last, bytes := time.Now(), time.Now(), 0
	for _, want := range files {
		f, err := os.Open(filepath.Join(m.Mounts[1], want.name))
		m.Must(err)
		sum := uint32(0)
		for n := 0; err == nil; bytes += n {
			n, err = f.Read(m.buf)
			got.longest, last = max(got.longest, time.Since(last)), time.Now()
			sum = crc32.Update(sum, castagnoli, m.buf[:n])
		}
		m.Must(f.Close())
		if err != io.EOF || sum != want.sum {
			m.Fatalf("%s has the checksum %x, want %x; %v", want.name, sum, want.sum, err)
		}
	}
	got.rate = float64(bytes) / mib / time.Since(began).Seconds()
	return got
}

// timeReads reads whole replicas and shards in turn, each time with a new mount and empty caches.
// A server is killed or stopped just before a read, so the read meets the repair, too.
func (m *meter) timeReads(whole, coded []file) {
	cases := []struct {
		name   string
		signal syscall.Signal
	}{{"all servers run", 0}, {"a server is killed", syscall.SIGKILL}, {"a server hangs", syscall.SIGSTOP}}
	var results [3][2][]reading
	for round := range rounds {
		for i, c := range cases {
			for k := range 2 {
				k = (k + round) % 2
				server := heal.Server(round)
				m.Remount(1)
				m.awaitRest()
				m.emptyTrash()
				syscall.Sync()
				m.Must(os.WriteFile("/proc/sys/vm/drop_caches", []byte("1"), 0))
				m.Signal(m, server, c.signal)
				results[i][k] = append(results[i][k], m.read([][]file{whole, coded}[k]))
				if c.signal == syscall.SIGSTOP {
					m.Signal(m, server, syscall.SIGCONT)
				}
			}
		}
	}
	m.say("cold reads of %d MiB, in %d rounds: MiB/s (longest wait); on one machine, a mount reads the files of "+
		"whole replicas itself, and shards through their servers", 64*len(coded), rounds)
	for i, c := range cases {
		for k, kind := range []string{"replicas", "shards"} {
			var each []string
			for _, r := range results[i][k] {
				each = append(each, fmt.Sprintf("%4.0f (%.2f s)", r.rate, r.longest.Seconds()))
			}
			m.say("%-18s  %-8s  %s", c.name, kind, strings.Join(each, "  "))
		}
	}
}

// awaitRest waits until the cluster is healthy, copies nothing and has no surplus replica.
func (m *meter) awaitRest() {
	m.AwaitStatus("rest", func(s *status.Cluster) bool { return s.Health == status.Healthy && s.Repair.Running == 0 })
	cluster.Wait(m, "surplus replicas to go", func() error {
		for chunk, f := range m.forms() {
			if f != (form{whole: 2}) && f != m.coded {
				return fmt.Errorf("chunk %s has %+v", chunk, f)
			}
		}
		return nil
	})
}

// emptyTrash does now what the chunkservers would do a minute later. So the measurement needs less
// room, and no deletion falls into a timed read.
func (m *meter) emptyTrash() {
	paths, _ := filepath.Glob(filepath.Join(m.disk("*"), "trash", "*")) // a valid pattern
	for _, path := range paths {
		m.Must(os.RemoveAll(path))
	}
}
