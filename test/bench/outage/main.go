package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"
)

const (
	piece    = 64 << 10 // bytes that are written or read at once
	fileSize = 256 << 20
	every    = 50 * time.Millisecond // between two questions for the status
	warmUp   = 2 * time.Second       // of work before the server is killed
)

type config struct {
	dir               string
	kill, dead, whole string // shell commands; dead and whole succeed when it is so
	size              int64  // bytes that the filesystem holds
	limit             time.Duration
}

// figures are what one outage was like.
type figures struct {
	dead, whole time.Duration // from the kill on
	write, read time.Duration // the longest that one call took meanwhile
}

func main() {
	var c config
	flag.StringVar(&c.kill, "kill", "", "kills the server")
	flag.StringVar(&c.dead, "dead", "", "succeeds once the cluster knows that the server is dead")
	flag.StringVar(&c.whole, "whole", "", "succeeds while nothing lacks a copy")
	size := flag.Int64("size", 4096, "MiB to fill the filesystem with")
	join := flag.String("join", "", "brings new servers")
	flag.DurationVar(&c.limit, "limit", 10*time.Minute, "when to give up waiting")
	flag.Parse()
	c.dir, c.size = flag.Arg(0), *size<<20
	if *join != "" && c.whole != "" {
		if err := c.measureJoin(*join); err != nil {
			fmt.Fprintln(os.Stderr, "outage:", err)
			os.Exit(1)
		}
		return
	}
	if flag.NArg() > 1 && c.kill != "" {
		waited, err := measureLeaderLoss(flag.Args(), c.kill)
		if err != nil {
			fmt.Fprintln(os.Stderr, "outage:", err)
			os.Exit(1)
		}
		fmt.Printf("longest stall %.2f s\n", waited.Seconds())
		return
	}
	if flag.NArg() != 1 || c.kill == "" || c.dead == "" || c.whole == "" {
		fmt.Fprintln(os.Stderr,
			"usage: outage -kill COMMAND -dead COMMAND -whole COMMAND [flags] DIR\n       outage -kill COMMAND DIR DIR…")
		os.Exit(2)
	}
	f, err := c.measure()
	if err != nil {
		fmt.Fprintln(os.Stderr, "outage:", err)
		os.Exit(1)
	}
	fmt.Printf("%.1f s to detection, %.1f s to all copies, longest stall of the writer %.2f s, of the reader %.2f s\n",
		f.dead.Seconds(), f.whole.Seconds(), f.write.Seconds(), f.read.Seconds())
}

// writeFiles writes files of so many bytes together.
func (c *config) writeFiles() (names []string, err error) {
	for n := int64(0); n*fileSize < c.size; n++ {
		name := filepath.Join(c.dir, fmt.Sprint("file", n))
		if err := writeTimed(context.Background(), name, min(fileSize, c.size-n*fileSize), new(stall)); err != nil {
			return nil, err
		}
		names = append(names, name)
	}
	return names, nil
}

func (c *config) measure() (f figures, err error) {
	names, err := c.writeFiles()
	if err != nil {
		return f, err
	}
	if _, err := c.awaitCommand(c.whole); err != nil {
		return f, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var writing, reading stall
	var writeErr, readErr error
	var running sync.WaitGroup
	running.Go(func() {
		writeErr = repeatUntilDone(ctx, func(int) error {
			return writeTimed(ctx, filepath.Join(c.dir, "new"), fileSize, &writing)
		})
	})
	running.Go(func() {
		readErr = repeatUntilDone(ctx, func(i int) error { return readTimed(ctx, names[i%len(names)], &reading) })
	})
	time.Sleep(warmUp)
	writing.reset()
	reading.reset()
	if err = exec.Command("sh", "-c", c.kill).Run(); err == nil {
		f.dead, err = c.awaitCommand(c.dead)
	}
	if err == nil {
		var more time.Duration
		more, err = c.awaitCommand(c.whole)
		f.whole = f.dead + more
	}
	cancel()
	running.Wait()
	f.write, f.read = writing.longest(), reading.longest()
	return f, errors.Join(err, writeErr, readErr)
}

// awaitCommand repeats a command until it succeeds.
func (c *config) awaitCommand(command string) (time.Duration, error) {
	began := time.Now()
	for exec.Command("sh", "-c", command).Run() != nil {
		if time.Since(began) > c.limit {
			return 0, fmt.Errorf("%q still fails after %v", command, c.limit)
		}
		time.Sleep(every)
	}
	return time.Since(began), nil
}

func repeatUntilDone(ctx context.Context, do func(i int) error) error {
	for i := 0; ctx.Err() == nil; i++ {
		if err := do(i); err != nil {
			return err
		}
	}
	return nil
}

func writeTimed(ctx context.Context, name string, size int64, s *stall) error {
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	defer f.Close()
	random, b := rand.NewChaCha8([32]byte([]byte(fmt.Sprintf("%32.32s", name)))), make([]byte, piece)
	for off := int64(0); off < size && ctx.Err() == nil; off += piece {
		_, _ = random.Read(b) // never fails
		if err := s.timeCall(func() error { _, err := f.Write(b); return err }); err != nil {
			return err
		}
	}
	return s.timeCall(f.Sync)
}

func readTimed(ctx context.Context, name string, s *stall) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	b := make([]byte, piece)
	for err == nil && ctx.Err() == nil {
		err = s.timeCall(func() error { _, err := io.ReadFull(f, b); return err })
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return err
}

// stall keeps the longest of many calls.
type stall struct{ most atomic.Int64 }

func (s *stall) reset()                 { s.most.Store(0) }
func (s *stall) longest() time.Duration { return time.Duration(s.most.Load()) }

func (s *stall) timeCall(do func() error) error {
	began := time.Now()
	err := do()
	s.most.Store(max(s.most.Load(), int64(time.Since(began))))
	return err
}
