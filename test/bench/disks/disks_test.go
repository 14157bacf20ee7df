package disks

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/pkg/disktest"
	"lcfs/test/cluster"
)

const mib = 1 << 20

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// rig is a cluster with one mount, of the version that LCFS_TEST_DISKS names.
type rig struct {
	*cluster.Cluster
	t        *testing.T
	data     string // has the directories of the servers
	programs map[string]string
}

// newRig skips the test unless it was asked for. The caller prepares the disks, and calls start.
func newRig(t *testing.T) *rig {
	version := os.Getenv("LCFS_TEST_DISKS")
	if version == "" {
		t.Skip("LCFS_TEST_DISKS is not set")
	} else if why := cluster.Unavailable(); why != "" {
		t.Skip(why)
	}
	r := &rig{t: t, data: t.TempDir(), programs: map[string]string{}}
	must(t, os.Mkdir(filepath.Join(r.data, "data"), 0o755))
	if version != "this" {
		program := cluster.Release(t, version)
		for _, name := range []string{"master-1", "mount-1", server(1), server(2), server(3), server(4)} {
			r.programs[name] = program
		}
	}
	return r
}

func server(n int) string { return fmt.Sprint("chunkserver-", n) }

func (r *rig) disk(name string) string { return filepath.Join(r.data, "data", name) }

func (r *rig) addImage(name string, size int64) {
	must(r.t, os.Symlink(disktest.Image(r.t, "ext4", size), r.disk(name)))
}

// start starts so many chunkservers, each with a replica of every chunk.
func (r *rig) start(servers int) {
	r.Cluster = cluster.New(r.t, cluster.Config{Masters: 1, Chunkservers: servers, Replicas: servers, Mounts: 1,
		Data: r.data, Programs: r.programs, Set: []string{"cache-size=0"}})
}

// shell runs a script in the mount, with $1 and so on.
func (r *rig) shell(script string, args ...string) {
	r.t.Helper()
	disktest.Run(r.t, "bash", append([]string{"-ec", `cd "$0"; ` + script, r.Mounts[0]}, args...)...)
}

// stop ends a process, and waits for that.
func (r *rig) stop(name string) {
	r.Signal(r.t, name, syscall.SIGTERM)
	cluster.Wait(r.t, name+" to end", func() error {
		if r.Running(name) {
			return errors.New("it runs")
		}
		return nil
	})
}

// emptyCaches closes the mount's chunks, and leaves no bytes of files in the mount or in the page
// cache.
func (r *rig) emptyCaches() {
	r.stop("mount-1")
	r.Up(r.t)
	r.shell(`sleep 3; for disk in "$1"/chunkserver-*/; do sync -f "$disk"
		find "$disk" -type f -size +1M -exec dd if={} iflag=nocache count=0 status=none \; ; done`, r.disk(""))
}

// lendNoFiles restarts the first chunkserver without its Unix socket, so that the mount reads
// through the server as from another machine.
func (r *rig) lendNoFiles() {
	s, err := r.Status()
	must(r.t, err)
	sockets, err := os.ReadFile("/proc/net/unix")
	must(r.t, err)
	port := netip.MustParseAddrPort(s.Chunkservers[0].Addr).Port()
	names := regexp.MustCompile(fmt.Sprintf(`(?m)@lcfs/\S+/%s/%d$`, server(1), port)).FindAllString(string(sockets), -1)
	if names = slices.Compact(names); len(names) != 1 {
		r.t.Fatalf("the server's socket is one of %q", names)
	}
	r.stop(server(1))
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	must(r.t, err)
	r.t.Cleanup(func() { unix.Close(fd) })
	must(r.t, unix.Bind(fd, &unix.SockaddrUnix{Name: names[0]}))
	r.Up(r.t)
}

// numberAfter returns the number on the line of text that begins with key.
func (r *rig) numberAfter(key string, text []byte) float64 {
	_, rest, _ := strings.Cut(string(text), "\n"+key+" ")
	line, _, _ := strings.Cut(rest, "\n")
	n, err := strconv.ParseFloat(line, 64)
	must(r.t, err)
	return n
}

// countServedBytes returns the bytes that the first chunkserver has sent to readers.
func (r *rig) countServedBytes() float64 {
	s, err := r.Status()
	must(r.t, err)
	addr := netip.MustParseAddrPort(s.Chunkservers[0].Addr)
	reply, err := http.Get(fmt.Sprintf("http://%s:%d/metrics", addr.Addr(), addr.Port()+2)) // see scripts/cluster-up
	must(r.t, err)
	defer reply.Body.Close()
	text, err := io.ReadAll(reply.Body)
	must(r.t, err)
	return r.numberAfter("lcfs_chunkserver_read_bytes_total", text)
}

// countDiskBytes returns the bytes that the first chunkservers have read from their disks.
func (r *rig) countDiskBytes(servers int) (sum float64) {
	for n := range servers {
		pid, err := os.ReadFile(filepath.Join(r.Dir, "run", server(n+1)+".pid"))
		must(r.t, err)
		text, err := os.ReadFile(filepath.Join("/proc", strings.TrimSpace(string(pid)), "io"))
		must(r.t, err)
		sum += r.numberAfter("read_bytes:", text)
	}
	return sum
}

func TestFourWriters(t *testing.T) {
	r, disks := newRig(t), []string{server(1), server(1) + ".disk2", server(1) + ".disk3", server(1) + ".disk4"}
	for i, gib := range []int64{5, 5, 5, 9} {
		r.addImage(disks[i], gib<<30)
	}
	r.start(1)
	r.shell(`seq 4 | xargs -P4 -I{} dd if=/dev/zero of={} bs=1M count=1024 conv=fsync status=none`)
	got := make([]int64, len(disks))
	for i, disk := range disks {
		files, _ := filepath.Glob(r.disk(disk) + "/chunks/*/*.chunk")
		for _, name := range files {
			if st, err := os.Stat(name); err == nil { // a replica may be moving
				got[i] += st.Size()
			}
		}
		got[i] /= mib
	}
	t.Logf("MiB on each disk: %v", got)
	if slices.Min(got) == 0 || slices.Max(got) > 2048 {
		t.Error("the goal: no disk is idle, and none gets more than half")
	}
}

func TestReadInOrder(t *testing.T) {
	const write, read = `dd if=/dev/zero of="$1" bs=1M count=256 conv=fsync`, `dd if="$1" of=/dev/null bs=1M`
	r := newRig(t)
	disk, plain := mountRotatingDisk(t, r.disk(server(1))), r.disk(server(1)+"/plain")
	r.start(1)
	r.shell(write, plain)
	r.shell(write, "file")
	r.emptyCaches()
	jumps, ext4 := disk.measure(func() { r.shell(read, plain) })
	t.Logf("ext4: %d jumps, %v", jumps, ext4)
	measure := func(way string, most int) {
		r.emptyCaches()
		jumps, busy := disk.measure(func() { r.shell(read, "file") })
		t.Logf("%s: %d jumps, %.2f times the disk's time", way, jumps, float64(busy)/float64(ext4))
		if jumps > most || busy > ext4*13/10 {
			t.Errorf("the goal: %d jumps, and 1.3 times the time", most)
		}
	}
	measure("on the server's machine", 48) // the mount tries to stream each chunk first
	r.lendNoFiles()
	measure("through the server", 32)
}

func TestRebalance(t *testing.T) {
	r := newRig(t)
	for n := range 4 {
		r.addImage(server(n+1), 900*mib)
	}
	r.start(3)
	r.MustRun(t, "set", "erase-after=0s")
	r.shell(`dd if=/dev/zero of=file bs=1M count=512 conv=fsync`)
	r.emptyCaches()
	before, moved := r.countDiskBytes(3), 0.0
	r.Up(t, "--chunkservers", "4")
	cluster.Wait(t, "four chunks to have moved", func() error {
		s, err := r.Status()
		surplus := -3 * s.Chunks.Total
		for _, c := range s.Chunkservers {
			surplus += c.Chunks
		}
		if moved = float64(s.Recopies.VerifiedBytes); err != nil || moved < 4*60*mib || surplus != 0 {
			return errors.Join(err, fmt.Errorf("%+v", s))
		}
		return nil
	})
	ratio := (r.countDiskBytes(4) - before) / moved
	t.Logf("%.0f MiB moved; %.2f bytes read for each", moved/mib, ratio)
	if ratio > 3.1 {
		t.Error("the goal: one read of each replica that stays")
	}
}

func TestFirstBytes(t *testing.T) {
	r := newRig(t)
	r.start(1)
	r.shell(`dd if=/dev/zero of=file bs=1M count=16 conv=fsync`)
	r.lendNoFiles()
	r.emptyCaches()
	before := r.countServedBytes()
	r.shell(`dd if=file of=/dev/null bs=512 count=1; sleep 1`) // a prefetch ends later
	kib := (r.countServedBytes() - before) / 1024
	t.Logf("%.0f KiB fetched", kib)
	if kib > 160 {
		t.Error("the goal: 160 KiB")
	}
}
