package notify

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/pkg/lcfs"
)

// ErrNoWatcher means that a test message was delivered, but that no process would send a real one.
var ErrNoWatcher = errors.New("the test message was sent, but no watcher runs on this machine")

// Run watches until ctx ends or the settings are deleted. It calls ready once Test can reach it.
func (w *Watcher) Run(ctx context.Context, ready func()) error {
	s, dir, err := openDir()
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := syscall.Flock(int(dir.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return cli.Fail("lock "+Dir(), errors.New("a watcher runs already"), "'lcfs notify test' tries that one")
	}
	_ = os.Remove(socketIn(dir)) // only a killed watcher leaves one
	l, err := net.Listen("unix", socketIn(dir))
	if err != nil {
		return cli.Fail("listen in "+Dir(), err, "")
	}
	ctx, cancel := context.WithCancel(ctx)
	tests, accepting := make(chan net.Conn), sync.WaitGroup{}
	accepting.Go(func() { acceptTests(ctx, l, tests) })
	defer func() { cancel(); l.Close(); accepting.Wait() }()
	w.recall()
	w.use(s)
	ready()
	for pause := time.Duration(0); ; {
		var test net.Conn
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(pause):
		case test = <-tests:
		}
		if s, err := Load(); err == nil {
			w.use(s)
		} else if lcfs.KindOf(err) == lcfs.NotFound {
			w.settings.Cluster.Masters = w.Masters
			_ = w.settings.Withdraw(ctx, w.cmd) // its last look may have come after the call of 'lcfs notify off'
			return nil
		} else {
			w.log.Warn("the watcher keeps its settings", "error", err)
		}
		if isReplaced(dir) {
			return cli.Fail("watch", errors.New("the messages were turned off and on"), "start the watcher again")
		}
		if pause = w.period(); test != nil {
			_ = json.NewEncoder(test).Encode(w.sendTest(ctx)) // the caller may be gone
			test.Close()
		}
		if w.watch(ctx) {
			pause = 0 // the other watchers wait for the note
		}
	}
}

func openDir() (Settings, *os.File, error) {
	s, err := Load()
	if err != nil {
		return s, nil, err
	}
	dir, err := os.Open(Dir())
	return s, dir, cli.Fail("open "+Dir(), err, "")
}

// isReplaced reports whether Dir is another directory now, whose lock the watcher lacks.
func isReplaced(dir *os.File) bool {
	held, _ := dir.Stat() // SameFile takes nil for another file
	now, _ := os.Stat(Dir())
	return !os.SameFile(held, now)
}

// socketIn returns a path that is short enough for a socket, however long that of dir is.
func socketIn(dir *os.File) string { return fmt.Sprintf("/proc/self/fd/%d/socket", dir.Fd()) }

func acceptTests(ctx context.Context, l net.Listener, tests chan<- net.Conn) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		select {
		case tests <- conn:
		case <-ctx.Done():
			conn.Close()
		}
	}
}

// sendTest sends a test message with the present status, and returns why that has failed, or "".
func (w *Watcher) sendTest(ctx context.Context) (failure string) {
	s := w.lookAround(ctx)
	m, output := describe(&s), &headBuffer{}
	m.kind, m.summary = "test", "this is a test; the cluster is "+m.health
	err := w.deliver(&w.settings, ctx, m, output)
	if w.failing = err != nil; w.failing {
		return strings.TrimSuffix(err.Error()+": "+strings.TrimSpace(string(output.kept)), ": ")
	}
	w.retryAt = time.Time{}
	return ""
}

// Test has the running watcher send a test message, since only that process has the user, the
// environment and the limits of a real one. If none runs, w sends it; see ErrNoWatcher.
func (w *Watcher) Test(ctx context.Context) error {
	s, dir, err := openDir()
	if err != nil {
		return err
	}
	defer dir.Close()
	var failure string
	conn, absent := net.Dial("unix", socketIn(dir))
	if absent != nil {
		w.recall()
		w.use(s)
		failure = w.sendTest(ctx)
	} else {
		defer conn.Close()
		failure, err = cli.UntilInterrupted(ctx, func() (failure string, err error) {
			_ = conn.SetDeadline(time.Now().Add(5 * time.Minute)) // a look and a delivery may come first
			err = json.NewDecoder(conn).Decode(&failure)
			return failure, err
		})
	}
	switch {
	case err != nil:
		return cli.Fail("ask the watcher", err, "see its log, and start it again")
	case failure != "":
		return cli.Fail("send a test message", errors.New(failure), "mend the receiver, or run 'lcfs notify set'")
	case absent != nil:
		return ErrNoWatcher
	}
	return nil
}
