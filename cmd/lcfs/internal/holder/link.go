package holder

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// adoptAfter is how long a worker stays without a holder. Somebody may be about to kill both.
const adoptAfter = time.Second

// errGone means that the holder has died.
var errGone = errors.New("the holder of the mount has died")

// Link is a worker's connection to its holder. Link is safe for concurrent use.
type Link struct {
	Greeting Greeting // of the holder that has started this worker

	peer atomic.Pointer[peer]

	// storing is held while an item changes here and in the holder, and while a new holder gets
	// all.
	storing   sync.Mutex
	items     store
	inherited map[key]bool // the files that Take has not returned yet
	lastMount int
	said      []string // the requests about this worker's state, which a new holder needs, too
}

// Connect takes over the socket at descriptor fd, and receives all that the holder keeps.
func Connect(fd int) (*Link, error) {
	s, err := openSocket(fd)
	if err != nil {
		return nil, err
	}
	l := &Link{inherited: map[key]bool{}}
	p, err := l.readGreeting(s)
	if err != nil {
		return nil, err
	}
	l.Greeting = p.greeting
	l.peer.Store(p)
	return l, nil
}

// readGreeting reads a holder's first messages. It closes the socket if it fails.
func (l *Link) readGreeting(s *socket) (*peer, error) {
	for {
		m, fd, err := s.receive()
		if err == nil && m.Error != "" {
			err = errors.New(m.Error)
		}
		switch k := (key{m.Mount, m.Name}); {
		case err != nil:
			closeFile(fd)
			s.Close()
			return nil, err
		case m.Kind == kindKeep:
			l.items.put(k, item{fd, m.Data})
			l.inherited[k], l.lastMount = true, max(l.lastMount, k.mount)
		case m.Kind == kindHello && m.Greeting != nil:
			p := &peer{socket: s, greeting: *m.Greeting, calls: map[uint64]chan string{}, gone: make(chan struct{})}
			go p.readAnswers()
			return p, nil
		}
	}
}

// HolderPID returns the id of the holder's process, or 0 while there is none.
func (l *Link) HolderPID() int {
	select {
	case <-l.peer.Load().gone:
		return 0
	default:
		return l.peer.Load().greeting.PID
	}
}

// KeepHeld starts another holder whenever the holder of a background mount has died. It never
// returns. command is the command line of a process that calls Adopt with the given descriptor.
func (l *Link) KeepHeld(command func(fd int) []string, log *slog.Logger) {
	for wait := adoptAfter; ; {
		<-l.peer.Load().gone
		time.Sleep(wait)
		if err := l.startHolder(command); err != nil {
			wait = min(2*wait, time.Minute)
			log.Error("the mount has no holder, and would not survive a crash", "err", err, "next_try_in", wait)
		} else {
			wait = adoptAfter
			log.Warn("the mount's holder had died; another one runs now", "pid", l.HolderPID())
		}
	}
}

func (l *Link) startHolder(command func(fd int) []string) error {
	const firstExtra = 3
	ours, theirs, err := socketPair()
	if err != nil {
		return err
	}
	cmd := &exec.Cmd{Path: "/proc/self/exe", Args: command(firstExtra), Dir: "/", Stderr: os.Stderr,
		ExtraFiles: []*os.File{theirs}, SysProcAttr: &syscall.SysProcAttr{Setsid: true}}
	err = cmd.Start()
	if theirs.Close(); err != nil {
		ours.Close()
		return err
	}
	go func() { _ = cmd.Wait() }()
	p, err := l.readGreeting(ours)
	if err != nil {
		return err
	}
	l.storing.Lock()
	defer l.storing.Unlock()
	for k, it := range l.items.allItems() {
		err = errors.Join(err, p.call(message{Kind: kindKeep, Mount: k.mount, Name: k.name, Data: it.note}, it.fd))
	}
	for _, kind := range l.said {
		if err == nil {
			err = p.call(message{Kind: kind}, noFile)
		}
	}
	if err != nil {
		_ = cmd.Process.Kill()
		return err
	}
	l.peer.Store(p)
	return nil
}

// announceState tells this holder, and all later ones, of a change of the worker's state.
func (l *Link) announceState(kind string) {
	l.storing.Lock()
	defer l.storing.Unlock()
	l.said = append(l.said, kind)
	_ = l.peer.Load().call(message{Kind: kind}, noFile) // fails only without a holder
}

// Serving tells the holder that the start has succeeded.
func (l *Link) Serving() { l.announceState(kindServing) }

// Stopping tells the holder that this worker was told to stop.
func (l *Link) Stopping() { l.announceState(kindStop) }

// End tells the holder that this worker is about to exit, and needs no successor.
func (l *Link) End() { l.announceState(kindEnd) }

// Failed tells the holder why this worker cannot take over. The worker must exit then.
func (l *Link) Failed(why string) {
	const longest = 4 << 10
	_ = l.peer.Load().call(message{Kind: kindFailed, Data: []byte(why[:min(len(why), longest)])}, noFile)
}

// Replace makes the holder try another binary once this worker has exited, which it must do at
// once. The next worker gets the note as Takeover.Request.
func (l *Link) Replace(binary *os.File, note []byte) error {
	return l.peer.Load().call(message{Kind: kindReplace, Data: note}, int(binary.Fd()))
}

// Write passes one message on to the service manager.
func (l *Link) Write(status []byte) (int, error) {
	if err := l.peer.Load().call(message{Kind: kindStatus, Data: status}, noFile); err != nil {
		return 0, err
	}
	return len(status), nil
}

// peer is the connection to one holder.
type peer struct {
	socket   *socket
	greeting Greeting
	gone     chan struct{} // closed when the holder has died

	mu     sync.Mutex
	lastID uint64
	calls  map[uint64]chan string // each gets the text of an error, or ""
}

// call sends a request and waits for its answer.
func (p *peer) call(m message, fd int) error {
	if len(m.Data) > maxData {
		return fmt.Errorf("%d bytes are too many for the holder of the mount", len(m.Data))
	}
	answer := make(chan string, 1)
	p.mu.Lock()
	p.lastID++
	m.ID, p.calls[p.lastID] = p.lastID, answer
	p.mu.Unlock()
	defer func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.calls, m.ID)
	}()
	if err := p.socket.send(m, fd); isClosed(err) {
		return errGone
	} else if err != nil {
		return err
	}
	select {
	case text := <-answer:
		if text != "" {
			return errors.New(text)
		}
		return nil
	case <-p.gone:
		return errGone
	}
}

func (p *peer) readAnswers() {
	for {
		m, fd, err := p.socket.receive()
		if err != nil {
			break
		}
		closeFile(fd)
		p.mu.Lock()
		if answer := p.calls[m.ID]; answer != nil && m.Kind == kindDone {
			answer <- m.Error
			delete(p.calls, m.ID)
		}
		p.mu.Unlock()
	}
	p.socket.Close()
	close(p.gone)
}
