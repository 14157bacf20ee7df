package fusefs

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// standby wakes a goroutine if the kernel has a request while no goroutine reads requests. A
// program that syncs after each write sends none while it waits. A reader that is started for
// each such wait costs the waking of a thread, and is then woken for requests which the first one
// can take.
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
		err = s.watch(unix.EPOLL_CTL_ADD, s.stop, unix.EPOLLIN)
	}
	if err != nil {
		s.close()
		return s, fmt.Errorf("watch /dev/fuse: %w", err)
	}
	return s, nil
}

// arm has wait return once, as soon as the kernel has a request, or has ended the connection. It
// fails if the system has no room for that.
func (s standby) arm() error {
	err := s.watch(unix.EPOLL_CTL_ADD, s.fuse, unix.EPOLLIN|unix.EPOLLONESHOT)
	if err == unix.EEXIST { // it has fired, and was not disarmed
		err = s.watch(unix.EPOLL_CTL_MOD, s.fuse, unix.EPOLLIN|unix.EPOLLONESHOT)
	}
	return err
}

// disarm takes that back. It is not enough to ask for no events: FUSE does not say which event it
// has, so each request would wake the thread in wait, which then finds none.
func (s standby) disarm() { _ = s.watch(unix.EPOLL_CTL_DEL, s.fuse, 0) }

func (s standby) watch(op, fd int, events uint32) error {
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

// end has wait return false from now on.
func (s standby) end() { _, _ = unix.Write(s.stop, []byte{1, 0, 0, 0, 0, 0, 0, 1}) }

func (s standby) close() {
	unix.Close(s.epoll)
	unix.Close(s.stop)
}
