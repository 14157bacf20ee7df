package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"time"
)

// elected is how long work goes on after the kill.
const elected = 10 * time.Second

// measureLeaderLoss has a program in each of several mounts change names in the same directory
// while kill runs, and returns the longest time that one call took.
func measureLeaderLoss(mounts []string, kill string) (time.Duration, error) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var waited stall
	var running sync.WaitGroup
	failed := make([]error, len(mounts))
	for i, mount := range mounts {
		dir := filepath.Join(mount, "shared")
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return 0, err
		}
		running.Go(func() {
			failed[i] = repeatUntilDone(ctx, func(n int) error {
				return replaceFile(filepath.Join(dir, fmt.Sprintf("%d-%d", i, n%100)),
					&waited)
			})
		})
	}
	time.Sleep(warmUp)
	waited.reset()
	err := exec.Command("sh", "-c", kill).Run()
	time.Sleep(elected)
	cancel()
	running.Wait()
	return waited.longest(), errors.Join(append(failed, err)...)
}

// replaceFile makes a file, in place of the one that it made before.
func replaceFile(name string, s *stall) error {
	if err := s.timeCall(func() error { return os.WriteFile(name+".new", []byte(name), 0o600) }); err != nil {
		return err
	}
	return s.timeCall(func() error { return os.Rename(name+".new", name) })
}
