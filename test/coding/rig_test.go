package coding

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/test/cluster"
	"lcfs/test/heal"
)

const (
	least    = 8 << 20 // the length of the smallest chunk that becomes shards
	diskSize = "1g"
)

// rig is a cluster whose chunks become shards.
type rig struct {
	*heal.CheckedCluster
	data int64  // bytes in all files
	away string // a chunkserver whose disk does not count, or ""
}

// newEmptyRig starts a cluster in which each chunkserver has a filesystem of its own.
func newEmptyRig(t *testing.T, config cluster.Config) *rig {
	t.Parallel()
	config.Data = t.TempDir()
	for i := range config.Chunkservers + 1 { // one may join
		heal.SmallDisk(t, filepath.Join(config.Data, "data", heal.Server(i)), diskSize)
	}
	r := &rig{CheckedCluster: heal.NewCheckedCluster(t, config)}
	r.lcfs(0, "set", "erase-after=0s") // sooner, and harder for a program that reads meanwhile
	return r
}

// newRig starts a cluster with large and small files, whose chunks are closed.
func newRig(t *testing.T, config cluster.Config) *rig {
	r := newEmptyRig(t, config)
	r.write("large", 2*least+r.Rand.Int64N(least))
	r.Remount(0)
	r.write("medium", least+r.Rand.Int64N(least/2))
	r.Remount(0)
	for end := r.data + least; r.data < end; {
		r.write(fmt.Sprint("small", len(r.Sums)), 1+r.Rand.Int64N(256<<10))
	}
	r.Remount(0)
	r.Whole()
	return r
}

func (r *rig) write(name string, size int64) {
	r.Helper()
	r.Must(r.Write(name, size, 0, nil))
	r.data += size
}

// lcfs runs a command, which has to end with this exit status, and returns what it has printed.
func (r *rig) lcfs(exit int, args ...string) string {
	r.Helper()
	cmd := r.Command(args...)
	out, err := cmd.CombinedOutput()
	if err != nil && !errors.As(err, new(*exec.ExitError)) || cmd.ProcessState.ExitCode() != exit {
		r.Fatalf("lcfs %s: %v, want the exit status %d\n%s", strings.Join(args, " "), err, exit, out)
	}
	return string(out)
}

// wantWords checks that a command's output has all the words.
func (r *rig) wantWords(out string, words ...string) {
	r.Helper()
	for _, word := range words {
		if !strings.Contains(out, word) {
			r.Errorf("no %q in\n%s", word, out)
		}
	}
}

// replica is the file of a whole replica or of a shard.
type replica struct {
	server, chunk, path string
	shard               bool
	size                int64
}

func (r *rig) disk(server string) string { return filepath.Join(r.Dir, "data", server) }

// replicas lists the shards on the disks, and the whole replicas that are long enough for shards.
func (r *rig) replicas() (all []replica) {
	paths, _ := filepath.Glob(filepath.Join(r.disk("chunkserver-*"), "chunks", "*", "*")) // a valid pattern
	for _, path := range paths {
		chunk, kind, _ := strings.Cut(filepath.Base(path), ".")
		server := filepath.Base(filepath.Join(path, "../../.."))
		if kind != "shard" && kind != "chunk" || server == r.away {
			continue
		}
		if info, err := os.Stat(path); err == nil && (kind == "shard" || info.Size() >= least) {
			all = append(all, replica{server, chunk, path, kind == "shard", info.Size()})
		}
	}
	return all
}

// form counts the replicas of one chunk.
type form struct{ whole, shards int }

func (r *rig) forms() map[string]form {
	all := map[string]form{}
	for _, p := range r.replicas() {
		f := all[p.chunk]
		if p.shard {
			f.shards++
		} else {
			f.whole++
		}
		all[p.chunk] = f
	}
	return all
}

// lacksForm names a chunk that has another form on the disks. Short chunks do not count.
func (r *rig) lacksForm(want form) error {
	all := r.forms()
	for chunk, got := range all {
		if got != want {
			return fmt.Errorf("chunk %s has %+v", chunk, got)
		}
	}
	if len(all) == 0 {
		return errors.New("the disks have no chunk")
	}
	return nil
}

// awaitForm waits until all chunks have this form on the disks, and the leader misses nothing.
func (r *rig) awaitForm(want form) {
	r.Helper()
	began := time.Now()
	cluster.Wait(r, fmt.Sprintf("all chunks to have %+v", want), func() error { return r.lacksForm(want) })
	r.Whole()
	r.Logf("%+v after %v", want, time.Since(began))
}

// stored returns the room that all chunkservers take on their disks, without the trash, which
// they empty after a minute.
func (r *rig) stored() (bytes int64) {
	r.Helper()
	out, err := exec.Command("sh", "-c", `du -scB1 --exclude=trash "$0"/chunkserver-* | tail -n 1`,
		r.disk("")).Output()
	r.Must(err)
	_, err = fmt.Sscan(string(out), &bytes)
	r.Must(err)
	return bytes
}

func dropPageCache(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close())
}

// readUncached compares a file with what was written, past the kernel's cache.
func (r *rig) readUncached(mount int, name string) error {
	if err := dropPageCache(filepath.Join(r.Mounts[mount], name)); err != nil {
		return err
	}
	return r.Read(mount, name)
}

// checkFiles reads all files through a mount that runs already.
func (r *rig) checkFiles(mount int) {
	r.Helper()
	for name := range r.Sums {
		r.Must(r.readUncached(mount, name))
	}
}

// keepReading reads all files in the first mount again and again, until stop is called or the test
// ends. No file may be written meanwhile.
func (r *rig) keepReading() (stop func()) {
	names, done := slices.Sorted(maps.Keys(r.Sums)), make(chan struct{})
	var reader sync.WaitGroup
	reader.Go(func() {
		for {
			began := time.Now()
			for _, name := range names {
				if err := r.readUncached(0, name); err != nil {
					r.Errorf("a program that keeps reading: %v", err)
					return
				}
			}
			select {
			case <-done:
				return
			case <-time.After(min(100*time.Millisecond+2*time.Since(began), 2*time.Second)): // spares the processors
			}
		}
	})
	stop = sync.OnceFunc(func() { close(done); reader.Wait() })
	r.Cleanup(stop)
	return stop
}

// holder returns the file of a shard, such as "data 1", of a file's first chunk. lcfs info has to
// name the shard's server.
func (r *rig) holder(file, shard string) replica {
	r.Helper()
	out := r.lcfs(0, "info", filepath.Join(r.Mounts[1], file))
	_, chunk, _ := strings.Cut(out, "\nchunk ")
	chunk, _, _ = strings.Cut(chunk, "\nchunk ")
	for line := range strings.Lines(chunk) {
		for _, p := range r.replicas() {
			if p.shard && strings.HasPrefix(chunk, p.chunk) && strings.Contains(line, p.server+":") &&
				strings.Contains(line, shard) {
				return p
			}
		}
	}
	r.Fatalf("no disk has the shard %q of\n%s", shard, out)
	return replica{}
}
