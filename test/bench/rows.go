package main

import (
	"crypto/rand"
	"fmt"
	"io"
	mrand "math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"

	"golang.org/x/sys/unix"
)

const (
	mib     = 1 << 20
	seqSize = 1 << 30
	rndSize = 256 << 20
	files   = 10000
)

// randomMiB is a MiB that no compression shrinks.
func randomMiB() []byte {
	b := make([]byte, mib)
	_, _ = rand.Read(b) // never fails
	return b
}

// writeAndSyncFile writes a file of size bytes and syncs it.
func writeAndSyncFile(path string, size int) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer f.Close()
	b := randomMiB()
	for range size / mib {
		if _, err := f.Write(b); err != nil {
			return err
		}
	}
	return f.Sync()
}

func readWholeFile(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	b := make([]byte, mib)
	for err == nil {
		_, err = f.Read(b)
	}
	if err == io.EOF {
		return nil
	}
	return err
}

func measureSequentialIO(r *run) error {
	path := filepath.Join(r.dir, "file")
	if err := r.measureRow("write 1 GiB, fsync", "MiB/s", func() (float64, error) {
		return seqSize / mib,
			writeAndSyncFile(path, seqSize)
	}); err != nil {
		return err
	}
	if err := r.dropCaches(); err != nil {
		return err
	}
	return r.measureRow("read 1 GiB, cold", "MiB/s", func() (float64, error) { return seqSize / mib, readWholeFile(path) })
}

func measureRandomIO(r *run) error {
	path := filepath.Join(r.dir, "file")
	if err := writeAndSyncFile(path, rndSize); err != nil {
		return err
	}
	if err := r.dropCaches(); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	b := randomMiB()[:4096]
	somewhere := func() int64 { return mrand.Int64N(rndSize/4096) * 4096 }
	if err := r.measureRow("random read of 4 KiB, cold", "op/s", func() (float64, error) {
		return repeatWithinLimit(20000, func(int) error { _, err := f.ReadAt(b, somewhere()); return err })
	}); err != nil {
		return err
	}
	if err := r.measureRow("random write of 4 KiB, one fdatasync", "op/s", func() (float64, error) {
		n, err := repeatWithinLimit(20000, func(int) error { _, err := f.WriteAt(b, somewhere()); return err })
		if err == nil {
			err = unix.Fdatasync(int(f.Fd()))
		}
		return n, err
	}); err != nil {
		return err
	}
	return r.measureRow("random write of 4 KiB, fdatasync each", "op/s", func() (float64, error) {
		return repeatWithinLimit(2000, func(int) error {
			if _, err := f.WriteAt(b, somewhere()); err != nil {
				return err
			}
			return unix.Fdatasync(int(f.Fd()))
		})
	})
}

// measureAppendSync begins with empty caches in the kernel, as other work leaves them: a filesystem
// that has just allocated its log would have it in memory.
func measureAppendSync(r *run) error {
	if _, err := r.runShell(dropCaches); err != nil {
		return fmt.Errorf("emptying caches: %w", err)
	}
	f, err := os.Create(filepath.Join(r.dir, "log"))
	if err != nil {
		return err
	}
	defer f.Close()
	b := randomMiB()[:4096]
	return r.measureLatencies("append 4 KiB, fsync", 2000, func(int) error {
		if _, err := f.Write(b); err != nil {
			return err
		}
		return f.Sync()
	})
}

// measureHangingServer reads while one of several servers hangs: each block once, as caches would
// hide it.
func measureHangingServer(r *run) error {
	const step, reads = 64 << 10, seqSize / (64 << 10) / 2
	path := filepath.Join(r.dir, "file")
	if err := writeAndSyncFile(path, seqSize); err != nil {
		return err
	}
	if err := r.dropCaches(); err != nil {
		return err
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	b, blocks := make([]byte, 4096), mrand.Perm(seqSize/step)
	read := func(i int) error { _, err := f.ReadAt(b, int64(blocks[i])*step); return err }
	if err := r.measureLatencies("read 4 KiB, all servers there", reads, read); err != nil {
		return err
	}
	if err := unix.Kill(r.server, unix.SIGSTOP); err != nil {
		return err
	}
	defer unix.Kill(r.server, unix.SIGCONT)
	return r.measureLatencies("read 4 KiB, one server hangs", reads, func(i int) error { return read(reads + i) })
}

func measureNames(r *run) error {
	path := func(i int) string { return filepath.Join(r.dir, fmt.Sprint("file", i)) }
	made := 0
	for _, step := range []struct {
		name string
		do   func(i int) error
	}{
		{"create", func(i int) error {
			made = i + 1
			fd, err := unix.Open(path(i), unix.O_CREAT|unix.O_EXCL|unix.O_WRONLY, 0o644)
			if err == nil {
				err = unix.Close(fd)
			}
			return err
		}},
		{"stat", func(i int) error { return unix.Stat(path(i), &unix.Stat_t{}) }},
		{"rename", func(i int) error { return unix.Rename(path(i), path(i)+"x") }},
		{"unlink", func(i int) error { return unix.Unlink(path(i) + "x") }},
	} {
		count := files
		if made > 0 {
			count = made
		}
		if err := r.measureRow(step.name, "op/s", func() (float64, error) {
			if step.name == "create" {
				return repeatWithinLimit(count, step.do)
			}
			for i := range count { // all of them, since the next step needs them
				if err := step.do(i); err != nil {
					return 0, err
				}
			}
			return float64(count), nil
		}); err != nil {
			return err
		}
	}
	return nil
}

// measureDirectories makes directories, and lists as many with all their attributes as a person
// would.
func measureDirectories(r *run) error {
	made := 0
	if err := r.measureRow("mkdir", "op/s", func() (float64, error) {
		return repeatWithinLimit(files, func(i int) error {
			made = i + 1
			return unix.Mkdir(filepath.Join(r.dir,
				fmt.Sprint("dir", i)), 0o755)
		})
	}); err != nil {
		return err
	}
	return r.measureRow("ls -l", "names/s", func() (float64, error) {
		return float64(made),
			exec.Command("ls", "-l", r.dir).Run()
	})
}

func measureSmallFiles(r *run) error {
	b := randomMiB()[:4096]
	path := func(i int) string { return filepath.Join(r.dir, fmt.Sprint("file", i)) }
	made := 0
	if err := r.measureRow("write files of 4 KiB", "files/s", func() (float64, error) {
		return repeatWithinLimit(files, func(i int) error { made = i + 1; return os.WriteFile(path(i), b, 0o644) })
	}); err != nil {
		return err
	}
	if err := r.dropCaches(); err != nil {
		return err
	}
	if err := r.measureRow("read files of 4 KiB, cold", "files/s", func() (float64, error) {
		return repeatWithinLimit(made, func(i int) error { _, err := os.ReadFile(path(i)); return err })
	}); err != nil {
		return err
	}
	return r.measureRow("rewrite files of 4 KiB in place", "files/s", func() (float64, error) {
		return repeatWithinLimit(made, func(i int) error { return os.WriteFile(path(i), b, 0o644) })
	})
}
