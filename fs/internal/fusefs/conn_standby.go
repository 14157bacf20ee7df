package fusefs

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// standby wakes a goroutine if the kernel has a request while there is no reader. This saves
// starting a reader for every wait. A program that syncs after each write sends no request while it
// waits. A new reader would cost a thread's wake-up each time, and would later be woken for
// requests that the first reader can take.
type standby struct {
	fuse  int // /dev/fuse
	epoll int
	stop  int // an eventfd
}

func newStandby(fuse int) (s standby, err error) {
	s = standby{fuse: fuse, epoll: -1, stop: -1}
	if s.epoll, err = unix.EpollCreate1(unix.EPOLL_CLOEXEC); err == nil {
		s.stop, err = unix.Eventfd(0, unix.EFD_CLOEXEC)
	}
	if err == nil {
		err = s.epollCtl(unix.EPOLL_CTL_ADD, s.stop, unix.EPOLLIN)
	}
	if err != nil {
		s.close()
		return s, fmt.Errorf("watch /dev/fuse: %w", err)
	}
	return s, nil
}

// arm makes wait return once, as soon as the kernel has a request or has ended the connection. It
// fails if the system lacks the resources.
func (s standby) arm() error {
	err := s.epollCtl(unix.EPOLL_CTL_ADD, s.fuse, unix.EPOLLIN|unix.EPOLLONESHOT)
	if err == unix.EEXIST { // the event has fired and was not disarmed
		err = s.epollCtl(unix.EPOLL_CTL_MOD, s.fuse, unix.EPOLLIN|unix.EPOLLONESHOT)
	}
	return err
}

// disarm undoes arm. An empty event mask would not be enough: FUSE does not say which event it has,
// so each request would wake the thread in wait for nothing.
func (s standby) disarm() { _ = s.epollCtl(unix.EPOLL_CTL_DEL, s.fuse, 0) }

func (s standby) epollCtl(op, fd int, events uint32) error {
	return unix.EpollCtl(s.epoll, op, fd, &unix.EpollEvent{Events: events, Fd: int32(fd)})
}

// wait returns true when a request may be there, and false after end.
func (s standby) wait() bool {
	var events [2]unix.EpollEvent
	for {
		n, err := unix.EpollWait(s.epoll, events[:], -1)
		if err != unix.EINTR {
			return n == 1 && int(events[0].Fd) == s.fuse
		}
	}
}

// end makes wait return false from now on.
func (s standby) end() { _, _ = unix.Write(s.stop, []byte{1, 0, 0, 0, 0, 0, 0, 1}) }

func (s standby) close() {
	unix.Close(s.epoll)
	unix.Close(s.stop)
}
