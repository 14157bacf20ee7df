package cli

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"lcfs/pkg/disktest"
	"lcfs/pkg/lcfs"
	"lcfs/test/cluster"
)

// TestFullDisk fills the disk on which the masters' state and all chunks lie, through the mount:
// the program that writes is told, nothing else is lost, deleting works and makes room for more.
//
// Space goes and comes back in whole chunks, so the disk has room for several. The first round may
// also take the reserve for compaction, which is good for one chunk.
func TestFullDisk(t *testing.T) {
	const size, piece = 384 << 20, 8 << 20
	const perChunk = lcfs.MaxChunkSize / piece
	h := newHome(t)
	h.expectsLoss = true
	image, disk := h.path("@/image"), h.path("@/disk")
	must(t, os.WriteFile(image, nil, 0o600))
	must(t, os.Truncate(image, size))
	must(t, os.Mkdir(disk, 0o755))
	mustRun(t, "mkfs.ext4", "-q", "-m", "0", image)
	mustRun(t, "mount", "-o", "loop", image, disk)
	point := h.mount(t, "mnt", "--data-dir", "@/disk/data", "--replicas", "1")
	must(t, os.WriteFile(point+"/before", []byte("before"), 0o644))

	block := bytes.Repeat([]byte("0123456789abcdef"), piece/16)
	fill := func(round string) (names []string) {
		for i := range size/piece + 1 {
			name := fmt.Sprint(point, "/", round, i)
			if err := os.WriteFile(name, block, 0o644); errors.Is(err, syscall.ENOSPC) {
				return names
			} else if err != nil {
				t.Fatalf("%s: %v, want ENOSPC", name, err)
			}
			names = append(names, name)
		}
		t.Fatal("more was written than the disk can hold")
		return nil
	}
	names := fill("first")
	if len(names) < 3*perChunk {
		t.Errorf("the disk of %d MiB was full after %d MiB", size>>20, len(names)*piece>>20)
	}
	wantContent(t, point+"/before", "before")
	for _, name := range names {
		if got, err := os.ReadFile(name); err != nil || !bytes.Equal(got, block) {
			t.Errorf("%s, written before the disk was full, has %d bytes, %v", name, len(got), err)
		}
	}
	left, err := filepath.Glob(point + "/first*") // with the one that did not fit
	must(t, err)
	for _, name := range left {
		must(t, os.Remove(name))
	}
	cluster.Wait(t, "room for new files", func() error { return os.WriteFile(point+"/after", block, 0o644) })
	again := len(fill("second")) // at once: the mount must not refuse writes while space is being freed
	if again < len(names)/2 {
		t.Errorf("%d files fitted at first, %d after all were deleted", len(names), again)
	}
	tries := 0
	cluster.Wait(t, "all space to come back", func() error {
		if tries++; 1+again < len(names)-perChunk { // with the file "after"
			again += len(fill(fmt.Sprint("later", tries, "-")))
			return fmt.Errorf("%d files fitted at first, %d so far", len(names), 1+again)
		}
		return nil
	})
	wantContent(t, point+"/before", "before")
	h.run(t, "umount", point)
	h.run(t, "mount", point, "--data-dir", "@/disk/data") // with no room left
	wantContent(t, point+"/before", "before")
	wantContent(t, point+"/after", string(block))
}

// TestOthersFillDisk has other files fill the disk, with btrfs, on which a mount's own cluster
// works. Programs get errors until there is room again, or wait for that, also once a snapshot
// shares all blocks.
func TestOthersFillDisk(t *testing.T) {
	h := newHome(t)
	h.expectsLoss = true
	disk := disktest.Image(t, "btrfs", 512<<20)
	point := h.mount(t, "mnt", "--data-dir", disk+"/data")
	t.Cleanup(func() {
		_ = h.command("umount", point).Run() // fails, as it tells of what was lost meanwhile
		cluster.Wait(t, "the process to end", func() error { return errors.Join(stillRunningErrors(mountPIDs(t, h))...) })
	})
	must(t, os.WriteFile(point+"/before", []byte("before"), 0o644))
	h.run(t, "sync", point)
	for _, round := range []string{"first", "second"} {
		free := disktest.Fill(t, disk)
		if waits := fillWithDirs(t, point+"/"+round); !waits {
			wantContent(t, point+"/before", "before")
		}
		free()
		after := point + "/after the " + round
		cluster.Wait(t, "room", func() error {
			return errors.Join(os.WriteFile(after, []byte(round), 0o644), exec.Command("sync", after).Run())
		})
		wantContent(t, after, round)
		wantContent(t, point+"/before", "before")
		mustRun(t, "btrfs", "subvolume", "snapshot", disk, disk+"/"+round)
	}
}

// TestOthersFillExt4 is like TestOthersFillDisk, on a disk that writes in place. The master has
// allocated its log, so it can go on for a long time.
func TestOthersFillExt4(t *testing.T) {
	h := newHome(t)
	h.expectsLoss = true
	disk := disktest.Image(t, "ext4", 512<<20)
	point := h.mount(t, "mnt", "--data-dir", disk+"/data")
	t.Cleanup(func() {
		_ = h.command("umount", point).Run() // fails if something was lost meanwhile
		cluster.Wait(t, "the process to end", func() error { return errors.Join(stillRunningErrors(mountPIDs(t, h))...) })
	})
	must(t, os.WriteFile(point+"/before", []byte("before"), 0o644))
	h.run(t, "sync", point)
	free := disktest.Fill(t, disk)
	for i := range 20 {
		dir := fmt.Sprint(point, "/", i)
		if err := os.Mkdir(dir, 0o755); err != nil && !errors.Is(err, syscall.ENOSPC) {
			t.Error(err)
		}
		_ = exec.Command("sync", dir).Run() // may fail for lack of room
	}
	wantContent(t, point+"/before", "before")
	free()
	cluster.Wait(t, "room", func() error {
		return errors.Join(os.WriteFile(point+"/after", []byte("after"), 0o644), exec.Command("sync", point+"/after").Run())
	})
	wantContent(t, point+"/after", "after")
}

// fillWithDirs makes directories until there is no room. waits: the masters' log was being written
// to when others took the last of it, so that all has to wait until there is some.
func fillWithDirs(t *testing.T, path string) (waits bool) {
	t.Helper()
	cluster.Wait(t, "an error for want of room", func() error {
		made := make(chan error, 1)
		go func() { made <- os.Mkdir(fmt.Sprint(path, time.Now().UnixNano()), 0o755) }()
		select {
		case err := <-made:
			if err == nil {
				return errors.New("a directory was made")
			} else if !errors.Is(err, syscall.ENOSPC) {
				t.Fatal(err)
			}
		case <-time.After(15 * time.Second):
			waits = true
		}
		return nil
	})
	return waits
}

// TestFileSizeLimit mounts and starts servers under a limit on the size of files. They lift a soft
// one, and refuse to start under a hard one. A mount that gets one later goes on, or says that it
// has no room.
func TestFileSizeLimit(t *testing.T) {
	const soft, hard = "--fsize=20000000:", "--fsize=20000000"
	h := newHome(t)
	h.expectsLoss = true
	point := h.path("@/mnt")
	must(t, os.Mkdir(point, 0o755))
	lcfs := h.command("mount", "--replicas", "1", point)
	mount := exec.Command("prlimit", append([]string{soft}, lcfs.Args...)...)
	mount.Env = lcfs.Env
	if out, err := mount.CombinedOutput(); err != nil {
		t.Fatalf("mount: %v: %s", err, out)
	}
	write := func(name string) error {
		must(t, os.WriteFile(point+name, make([]byte, 30_000_000), 0o600))
		out, err := exec.Command("timeout", "100", "sync", point+name).CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	}
	must(t, write("/file"))
	for _, pid := range mountPIDs(t, h) {
		mustRun(t, "prlimit", soft, "--pid", fmt.Sprint(pid))
	}
	// it may fit into several chunks that are smaller than others
	if err := write("/other"); err != nil && !strings.Contains(err.Error(), "No space left on device") {
		t.Errorf("sync while no chunk can have its size: %v", err)
	}

	user := newUser(t)
	user.as = append([]string{"prlimit", hard}, user.as...)
	for _, args := range [][]string{{"mount", user.point(t, "mnt")}, {"master", "--init"}, {"chunkserver"}} {
		if said := user.refused(t, 1, args...); !strings.Contains(said, "(ulimit -f)") {
			t.Errorf("lcfs %s: %s", args[0], said)
		}
	}
}

// TestLostDisk takes the disk away on which the mount's own cluster works. Programs get errors:
// what they wrote into the bare directory would not be encrypted, nor seen again.
func TestLostDisk(t *testing.T) {
	h := newHome(t)
	h.expectsLoss = true
	image, disk := h.path("@/image"), h.path("@/disk")
	must(t, os.WriteFile(image, nil, 0o600))
	must(t, os.Truncate(image, 700<<20))
	must(t, os.Mkdir(disk, 0o755))
	mustRun(t, "mkfs.ext4", "-q", image)
	mustRun(t, "mount", "-o", "loop", image, disk)
	point := h.mount(t, "mnt", "--data-dir", "@/disk/data")
	must(t, os.WriteFile(point+"/before", []byte("before"), 0o644))
	h.run(t, "sync", point)
	mustRun(t, "mount", "-o", "remount,abort", disk) // as after an I/O error
	cluster.Wait(t, "the process to end without its disk", func() error {
		_ = os.WriteFile(point+"/more", []byte("secret"), 0o644)
		return errors.Join(stillRunningErrors(mountPIDs(t, h))...)
	})
	if err := os.WriteFile(point+"/after", []byte("secret"), 0o644); !errors.Is(err, syscall.ENOTCONN) {
		t.Errorf("written without a disk: %v", err)
	}
	mustRun(t, "umount", disk)
	// Another test's mount namespace may keep the aborted filesystem, and mount would reuse it.
	mustRun(t, "cp", image, image+".copy")
	mustRun(t, "mount", "-o", "loop", image+".copy", disk)
	h.run(t, "mount", point, "--data-dir", "@/disk/data")
	wantContent(t, point+"/before", "before")
}

// TestMemoryLimit writes several times the limit while one of the chunkservers hangs.
func TestMemoryLimit(t *testing.T) {
	const limit, size = 128 << 20, 512 << 20
	c := cluster.New(t, cluster.Config{Masters: 1, Chunkservers: 3, Replicas: 2, Mounts: 1,
		Set: []string{"memory-limit=128M"}})
	f, err := os.Create(c.Mounts[0] + "/big")
	must(t, err)
	block := bytes.Repeat([]byte("0123456789abcdef"), 1<<16)
	for at := 0; at < size; at += len(block) {
		if at == size/8 {
			c.Signal(t, "chunkserver-1", syscall.SIGSTOP)
		}
		_, err := f.Write(block)
		must(t, err)
	}
	must(t, f.Sync())
	must(t, f.Close())
	c.Signal(t, "chunkserver-1", syscall.SIGCONT)

	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", c.Worker(t, "mount-1")))
	must(t, err)
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	var peak int
	_, err = fmt.Sscan(rest, &peak)
	must(t, err)
	t.Logf("%d MiB at most, limit %d MiB", peak>>10, limit>>20)
	if peak<<10 > limit+limit/4 {
		// the limit is for what Go manages; code and stacks of the kernel come on top
		t.Errorf("the mount used %d MiB of memory, the limit is %d MiB", peak>>10, limit>>20)
	}
}
