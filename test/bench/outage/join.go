package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// before is how long programs work before servers join.
const before = 20 * time.Second

// pace is how well programs got on for a while.
type pace struct {
	took, sync time.Duration // sync: the longest write of 4 KiB with its fsync
	read       int64         // bytes
}

func (p pace) String() string {
	return fmt.Sprintf("longest fsync %.2f s, read %.0f MiB/s", p.sync.Seconds(), float64(p.read>>20)/p.took.Seconds())
}

// measureJoin has one program append and sync, and another one read, before and while join brings
// new servers, until the command whole succeeds.
func (c *config) measureJoin(join string) error {
	names, err := c.writeFiles()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var syncs stall
	var bytes atomic.Int64
	var running sync.WaitGroup
	var writeErr, readErr error
	running.Go(func() { writeErr = appendAndSync(ctx, filepath.Join(c.dir, "log"), &syncs) })
	running.Go(func() {
		readErr = repeatUntilDone(ctx, func(i int) error {
			name := names[i%len(names)]
			if err := dropPageCache(name); err != nil {
				return err
			}
			err := readTimed(ctx, name, new(stall))
			bytes.Add(fileSize)
			return err
		})
	})
	work := func(do func() error) (pace, error) {
		began, from := time.Now(), bytes.Load()
		syncs.reset()
		err := do()
		return pace{time.Since(began), syncs.longest(), bytes.Load() - from}, err
	}
	alone, _ := work(func() error { time.Sleep(before); return nil })
	meanwhile, err := work(func() error {
		if err := exec.Command("sh", "-c", join).Run(); err != nil {
			return fmt.Errorf("%s: %w", join, err)
		}
		_, err := c.awaitCommand(c.whole)
		return err
	})
	cancel()
	running.Wait()
	fmt.Printf("before: %v; even after %.0f s, meanwhile: %v\n", alone, meanwhile.took.Seconds(), meanwhile)
	return errors.Join(err, writeErr, readErr)
}

// appendAndSync appends to a file and syncs it, as databases do.
func appendAndSync(ctx context.Context, name string, s *stall) error {
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	defer f.Close()
	line := make([]byte, 4<<10)
	return repeatUntilDone(ctx, func(int) error {
		return s.timeCall(func() error {
			_, err := f.Write(line)
			return errors.Join(err, f.Sync())
		})
	})
}

// dropPageCache has the kernel forget what it knows of a file's content.
func dropPageCache(name string) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
}
