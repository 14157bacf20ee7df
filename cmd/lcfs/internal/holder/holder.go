package holder

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"runtime"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/pkg/units"
	"lcfs/pkg/wait"
)

// startLimit is how long a worker may take to start if the holder has something else to do: to go
// back to the previous binary, or to end.
const startLimit = 30 * time.Second

// abortNote names the note with the file that aborts a mount's kernel connection.
const abortNote = "abort"

// Config configures a holder.
type Config struct {
	// Command returns the command line of a worker that finds its socket at a descriptor.
	Command func(fd int) []string
	// Background says that the holder leaves its caller's session once the first worker serves, and
	// that workers outlive the holder.
	Background bool
	Manager    io.Writer // the service manager; nil = none
	// Started is called once the first worker has inherited this process's files and directory.
	Started func()
	// Room returns the bytes that this process's control groups have left; nil = no limit.
	Room func() int64
	Log  *slog.Logger

	startLimit time.Duration // 0 = startLimit
}

// holder is the state of Run. The goroutine that reads a worker's requests owns the fields while
// that worker runs.
type holder struct {
	cfg      Config
	items    store
	binary   int       // of the last worker that has served
	trial    int       // the binary to try next, or noFile
	takeover *Takeover // for the next worker
	served   bool      // some worker has served
	stop     func()    // has the same effect as the end of Run's context
	dumps    chan os.Signal

	clock       wait.Stopwatch // of restartBackoff; it looks for stalls only while no worker serves
	workerScore int            // see exemptFromOOMKiller

	mu      sync.Mutex
	writing map[int]int // notifications under way, by mount
}

// Run starts this program as a worker, and further workers as needed. It returns the status of the
// last one, or an error if it has given up. The end of ctx tells the worker to stop. The process
// must exit when Run returns, because that releases the files.
func Run(ctx context.Context, cfg Config) (syscall.WaitStatus, error) {
	return runWorkers(ctx, cfg, func(ctx context.Context, h *holder) *worker {
		defer cfg.Started()
		return h.startNextWorker(ctx)
	})
}

// Adopt is Run for a process that a worker has started, after the death of its holder. The socket
// is at descriptor fd.
func Adopt(ctx context.Context, cfg Config, fd int) (syscall.WaitStatus, error) {
	return runWorkers(ctx, cfg, func(ctx context.Context, h *holder) *worker { return h.adoptParent(ctx, fd) })
}

func runWorkers(ctx context.Context, cfg Config,
	first func(context.Context, *holder) *worker) (syscall.WaitStatus, error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	binary, err := unix.Open("/proc/self/exe", unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0, fmt.Errorf("open /proc/self/exe: %w", err)
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	h := &holder{cfg: cfg, binary: binary, trial: noFile, stop: stop, dumps: make(chan os.Signal, 1),
		writing: map[int]int{}, workerScore: exemptFromOOMKiller()}
	signal.Notify(h.dumps, syscall.SIGQUIT, syscall.SIGABRT)
	defer signal.Stop(h.dumps)
	defer h.abortBlockedNotifications()
	defer h.clock.Stop()
	var p restartBackoff
	for s := first(ctx, h); ; s = h.startNextWorker(ctx) {
		dumped := h.superviseWorker(ctx, s)
		if s.process == nil && !h.served {
			return 0, fmt.Errorf("start the worker: %s", s.failure)
		}
		if s.final || dumped && !cfg.Background || !h.served {
			return s.status, nil
		}
		h.recordExit(s)
		h.clock.Start()
		delay, again := p.delayAfterExit(h.clock.Now(), s.served, s.hasCrashed(), ctx.Err() != nil)
		if s.starved && ctx.Err() == nil {
			delay, again = p.delayAfterOOMKill(h.clock.Now(), s.served), true
		}
		if !again {
			return 0, fmt.Errorf("its worker keeps failing: %s", s.describeExit())
		}
		if !s.replaced {
			cfg.Log.Warn("the mount's worker has ended; starting the next one", "why", s.describeExit(), "wait", delay)
		}
		_ = wait.Sleep(ctx, delay)
		if s.starved {
			h.awaitFreeMemory(ctx)
		}
	}
}

// superviseWorker passes signals on to a worker until the worker is gone and all its requests are
// done. It reports whether somebody has ended the holder with a signal that asks for a stack dump.
func (h *holder) superviseWorker(ctx context.Context, s *worker) (dumped bool) {
	limit := cmp.Or(h.cfg.startLimit, startLimit)
	var late <-chan struct{}
	watch := new(wait.Stopwatch)
	defer func() { watch.Stop() }()
	if s.onTrial {
		late, watch = wait.After(limit)
	}
	for stop, serving, slow := ctx.Done(), s.serving, false; ; {
		select {
		case <-s.gone:
			if slow && s.served.IsZero() {
				s.failure = fmt.Sprintf("it did not start within %s", units.Duration(limit))
			}
			return dumped
		case <-serving:
			serving, late = nil, nil
			watch.Stop()
		case <-stop:
			if stop = nil; !s.toldToStop {
				s.signal(syscall.SIGTERM)
			}
			if serving != nil && late == nil && !slow && s.successor {
				late, watch = wait.After(limit)
			}
		case <-late:
			slow, late = true, nil
			s.signal(syscall.SIGKILL)
		case dump := <-h.dumps:
			dumped = true
			s.signal(dump)
		}
	}
}

// recordExit notes for the next worker how a worker has ended.
func (h *holder) recordExit(s *worker) {
	if s.served.IsZero() {
		h.takeover.FailedStarts++
	} else if h.takeover = (&Takeover{At: time.Now(), Request: s.request}); !s.replaced {
		h.takeover.Death = s.describeExit()
	}
	if s.failure == "" { // a start that fails in good order says nothing about the open requests
		h.takeover.Fault = s.hasCrashed()
	}
	if s.onTrial && s.served.IsZero() {
		h.takeover.Rejection = s.describeExit()
		closeFile(h.trial)
		h.trial = noFile
	}
}

// serveRequests does a worker's requests until its socket ends.
func (h *holder) serveRequests(s *worker) {
	for {
		m, fd, err := s.socket.receive()
		if err != nil {
			return
		}
		done := message{Kind: kindDone, ID: m.ID, Error: m.Error}
		switch {
		case m.Error != "":
			closeFile(fd)
		case m.Kind == kindNotify:
			closeFile(fd)
			h.countNotification(m.Mount, 1)
			go func() {
				h.items.notifyKernel(m.Mount, m.Data, m.Missing)
				h.countNotification(m.Mount, -1)
				_ = s.socket.send(done, noFile)
			}()
			continue
		default:
			done.Error = h.handleRequest(s, m, fd)
		}
		_ = s.socket.send(done, noFile) // fails only if the worker has gone
	}
}

// handleRequest does one request, and takes over its descriptor. It returns the text of an error,
// or "".
func (h *holder) handleRequest(s *worker, m message, fd int) string {
	switch m.Kind {
	case kindKeep:
		h.items.put(key{m.Mount, m.Name}, item{fd, m.Data})
		return ""
	case kindReplace:
		if fd != noFile && !s.served.IsZero() {
			closeFile(h.trial)
			h.trial, s.replaced, s.request = fd, true, m.Data
			return ""
		}
	}
	closeFile(fd)
	switch m.Kind {
	case kindDrop:
		h.items.drop(key{m.Mount, m.Name})
	case kindStatus:
		if h.cfg.Manager != nil {
			_, _ = h.cfg.Manager.Write(m.Data) // fails only if the manager has gone
		}
	case kindServing:
		h.noteServing(s)
	case kindStop:
		h.stop()
	case kindFailed:
		s.failure = string(m.Data)
	case kindEnd:
		s.final = true
	default:
		return fmt.Sprintf("the holder cannot do %q", m.Kind)
	}
	return ""
}

// noteServing records that a worker serves.
func (h *holder) noteServing(s *worker) {
	if !s.served.IsZero() {
		return
	}
	if s.onTrial {
		closeFile(h.binary)
		h.binary, h.trial = h.trial, noFile
	}
	if h.cfg.Background && !h.served {
		// Until now Ctrl-C had to reach this process. The call fails for the leader of a group.
		_, _ = unix.Setsid()
	}
	h.clock.Stop()
	h.served, s.served = true, h.clock.Now()
	if !s.adopted {
		h.setOOMScore(s)
	}
	close(s.serving)
}

func (h *holder) countNotification(mount, n int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.writing[mount] += n; h.writing[mount] == 0 {
		delete(h.writing, mount)
	}
}

// abortBlockedNotifications aborts each kernel connection on which a notification waits. No worker
// will answer the request that it waits for, so it would keep this process and the connection for
// ever.
func (h *holder) abortBlockedNotifications() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for mount := range h.writing {
		if f, err := os.OpenFile(string(h.items.noteOf(key{mount, abortNote})), os.O_WRONLY, 0); err == nil {
			_, _ = f.WriteString("1")
			f.Close()
		}
	}
}
