package holder

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// worker is the holder's record of one worker.
type worker struct {
	process    *os.Process // nil if it could not be started
	socket     *socket
	successor  bool // a worker has served before
	onTrial    bool // it runs the binary of a replacement
	toldToStop bool // by the greeting
	adopted    bool // it is this process's parent, so its status stays unknown

	serving chan struct{} // closed when it serves
	gone    chan struct{} // closed when it has ended; the fields below are valid from then on

	served   time.Time // since when, by holder.clock; zero = never
	failure  string    // why its start has failed
	replaced bool      // it has asked for another binary, with the note in request
	request  []byte
	final    bool // it needs no successor
	starved  bool // it could not be started for lack of memory, or the OOM killer seems to have ended it
	status   syscall.WaitStatus
}

func (h *holder) newWorker(ctx context.Context) *worker {
	return &worker{successor: h.served, onTrial: h.trial != noFile, toldToStop: h.served && ctx.Err() != nil,
		serving: make(chan struct{}), gone: make(chan struct{})}
}

// startNextWorker starts the next worker.
func (h *holder) startNextWorker(ctx context.Context) *worker {
	s, kills := h.newWorker(ctx), countOOMKills()
	if err := h.spawnWorker(s); err != nil {
		s.failure, s.starved = err.Error(), errors.Is(err, syscall.ENOMEM)
		close(s.gone)
		return s
	}
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		s.status = reapWorker(s.process)
		s.starved = s.status.Signal() == syscall.SIGKILL && countOOMKills() > kills
		// A child of the worker may still have the other end. Messages that were sent stay
		// readable.
		_ = s.socket.CloseWrite()
		_ = s.socket.CloseRead()
	}()
	go h.greetAndServe(s, func() { <-exited })
	return s
}

// reapWorker returns the status of a worker once it has ended. The first process of a container
// inherits the container's orphans, such as the children of a killed worker, so there reapWorker
// reaps those, too.
func reapWorker(p *os.Process) (status syscall.WaitStatus) {
	if os.Getpid() != 1 {
		if state, err := p.Wait(); err == nil {
			status = state.Sys().(syscall.WaitStatus)
		}
		return status
	}
	for {
		pid, err := syscall.Wait4(-1, &status, 0, nil)
		if pid == p.Pid || err != nil && err != syscall.EINTR {
			return status // the garbage collector releases p
		}
	}
}

func (h *holder) spawnWorker(s *worker) error {
	ours, theirs, err := socketPair()
	if err != nil {
		return err
	}
	defer theirs.Close()
	// The socket keeps its number, so that it displaces none of the files that the caller of this
	// program has passed on. Only this goroutine starts processes.
	if _, err = unix.FcntlInt(theirs.Fd(), unix.F_SETFD, 0); err == nil {
		s.process, err = h.startProcess(s, int(theirs.Fd()))
	}
	if err != nil {
		ours.Close()
		return err
	}
	s.socket = ours
	h.setOOMScore(s)
	return nil
}

func (h *holder) startProcess(s *worker, fd int) (*os.Process, error) {
	binary, input := h.binary, os.Stdin
	if s.onTrial {
		binary = h.trial
	}
	if s.successor {
		input = nil // the Go runtime opens /dev/null in its place
	}
	attr := &os.ProcAttr{Files: []*os.File{input, os.Stdout, os.Stderr}, Sys: &syscall.SysProcAttr{}}
	if !h.cfg.Background {
		attr.Sys.Pdeathsig = syscall.SIGKILL
	}
	return os.StartProcess(fmt.Sprint("/proc/self/fd/", binary), h.cfg.Command(fd), attr)
}

// adoptParent takes the parent of this process for the present worker.
func (h *holder) adoptParent(ctx context.Context, fd int) *worker {
	s, parent := h.newWorker(ctx), os.Getppid()
	var err error
	if s.socket, err = openSocket(fd); err == nil {
		s.process, err = os.FindProcess(parent)
	}
	if s.adopted = true; err != nil {
		s.failure = err.Error()
		close(s.gone)
		return s
	}
	go h.greetAndServe(s, func() {
		// This process gets another parent when the worker's last thread has ended.
		for h.served && os.Getppid() == parent {
			time.Sleep(2 * time.Millisecond)
		}
	})
	return s
}

// greetAndServe greets a worker and does its requests. awaitExit returns when the process is wholly
// gone.
func (h *holder) greetAndServe(s *worker, awaitExit func()) {
	defer close(s.gone)
	defer s.socket.Close()
	var err error
	for k, it := range h.items.allItems() {
		if err == nil {
			err = s.socket.send(message{Kind: kindKeep, Mount: k.mount, Name: k.name, Data: it.note}, it.fd)
		}
	}
	if err == nil {
		err = s.socket.send(message{Kind: kindHello, Greeting: &Greeting{Protocol: protocol, PID: os.Getpid(),
			Background: h.cfg.Background, Service: h.cfg.Manager != nil, Stop: s.toldToStop, Takeover: h.takeover}},
			noFile)
	}
	if err != nil { // the worker must not wait for the rest
		_ = s.socket.CloseWrite()
	}
	h.serveRequests(s)
	awaitExit()
}

func (s *worker) signal(sig os.Signal) {
	if s.process != nil {
		_ = s.process.Signal(sig) // fails if the worker has just ended
	}
}

// hasCrashed reports whether the worker has failed by itself. Go ends a process with status 2 after
// a panic or a fatal error, or with SIGABRT if GOTRACEBACK says so.
func (s *worker) hasCrashed() bool {
	if s.failure != "" || s.replaced {
		return false
	}
	switch s.status.Signal() {
	case syscall.SIGABRT, syscall.SIGSEGV, syscall.SIGBUS, syscall.SIGILL, syscall.SIGFPE, syscall.SIGSYS:
		return true
	}
	return s.status.ExitStatus() > 0
}

// describeExit says for people how the worker has ended.
func (s *worker) describeExit() string {
	const goCrash = 2
	switch {
	case s.failure != "":
		return s.failure
	case s.adopted:
		return "died"
	case s.status.Signaled():
		return "killed by " + unix.SignalName(s.status.Signal())
	case s.status.ExitStatus() == goCrash:
		return "crashed with a panic or a fatal error"
	}
	return fmt.Sprint("ended with status ", s.status.ExitStatus())
}

// Name is the name of a holder in ps and top. Its worker has the program's name.
const Name = "lcfs-holder"

// SetName sets the name that ps and top show for this process. A process that was started through a
// descriptor has the descriptor's number as its name.
func SetName(name string) {
	threads, _ := filepath.Glob("/proc/self/task/*/comm") // the pattern is well-formed
	for _, thread := range threads {
		_ = os.WriteFile(thread, []byte(name), 0)
	}
}
