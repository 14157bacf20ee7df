package fusefs

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
)

// owner is a lock owner that has asked for locks through a handle. If its program may have a
// descriptor of the file whose close sends no FLUSH, the mount checks in /proc whether the program
// still has all its descriptors of the file.
type owner struct {
	id      uint64
	seen    uint64 // the file's latest silent handle when the program was inspected
	dev     string // the device number of the file
	process int    // pidfd; 0: the program needs no checks
	pid     uint32
	files   []string // the program's descriptors of the file, as paths in /proc
	ended   bool     // the program ended while no process served the mount
	record  handover.Record
}

// silent counts the handles of a file that have no FLUSH, and names the latest of them.
type silent struct{ count, latest uint64 }

// sight says which programs this process can inspect in /proc: all, or those of its own user.
type sight struct {
	all, own bool
	uid      uint32
}

func newSight() sight {
	look := func(path string) string { b, _ := os.ReadFile(path); return string(b) }
	scope := strings.TrimSpace(look("/proc/sys/kernel/yama/ptrace_scope"))
	return sight{all: traces() && look("/proc/1/syscall") != "", own: look("/proc/self/syscall") != "" &&
		(scope == "" || scope == "0"), uid: uint32(os.Geteuid())}
}

// traces reports whether this process may inspect the processes of other users. Root in a container
// usually may not.
func traces() bool {
	var caps [2]unix.CapUserData
	err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &caps[0])
	return err == nil && caps[0].Effective&(1<<unix.CAP_SYS_PTRACE) != 0
}

// of reports whether this process can inspect the program of a thread. A thread outside this
// process's pid namespace has no number, and cannot be inspected. uid may be noID.
func (s sight) of(uid, thread uint32) bool {
	return thread != 0 && (s.all || s.own && (uid == s.uid || uid == noID && mayInspect(thread)))
}

// newOwner inspects the program whose thread asks for a lock. The request does not say whether the
// lock belongs to the program or to the open file (F_OFD_SETLK), which can outlive the program. But
// /proc shows the system call that the thread is in.
func newOwner(id uint64, dev string, file lcfs.Ino, thread, pid uint32) owner {
	o := owner{id: id, dev: dev, pid: pid}
	for range 100 {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/syscall", thread))
		if err != nil {
			return o
		}
		var call, fd, command int64
		if n, _ := fmt.Sscanf(string(b), "%d 0x%x 0x%x", &call, &fd, &command); n < 3 {
			time.Sleep(20 * time.Microsecond) // the thread is about to block for the answer
			continue
		}
		if command != unix.F_SETLK && command != unix.F_SETLKW {
			return o
		}
		break
	}
	list, _ := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
	for _, e := range list {
		if path := fmt.Sprintf("/proc/%d/fd/%s", pid, e.Name()); o.has(path, file) {
			o.files = append(o.files, path)
		}
	}
	if len(o.files) > 0 {
		o.process, _ = unix.PidfdOpen(int(pid), 0)
	}
	return o
}

// has reports whether a descriptor refers to the file.
func (o *owner) has(path string, file lcfs.Ino) bool { return isFile(path, file, o.dev) }

// isFile reports whether a descriptor, given as a path in /proc, refers to a file on the device
// dev. It sends no request to the filesystem, which would be this process.
func isFile(path string, file lcfs.Ino, dev string) bool {
	var st unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, path, unix.AT_STATX_DONT_SYNC, unix.STATX_INO, &st)
	// other filesystems have the same inode numbers
	return err == nil && st.Ino == uint64(file) && number(&st) == dev
}

// closed reports whether the program has ended or closed any of its descriptors.
func (o *owner) closed(file lcfs.Ino) bool {
	if o.process <= 0 {
		return o.ended
	}
	p := []unix.PollFd{{Fd: int32(o.process), Events: unix.POLLIN}}
	if n, _ := unix.Poll(p, 0); n > 0 {
		return true
	}
	if !slices.ContainsFunc(o.files, func(path string) bool { return !o.has(path, file) }) {
		return false
	}
	// cwd is missing if the first thread has ended before the others; /proc then shows no
	// descriptors
	_, err := os.Readlink(fmt.Sprintf("/proc/%d/cwd", o.pid))
	return err == nil
}

// watched reports whether the mount must check in /proc that the owner still has the file open.
func (o *owner) watched() bool { return o.process > 0 || o.ended }

// forget is called once the owner's locks are released, or another owner value stands for them.
func (o *owner) forget() {
	o.record.Drop()
	if o.process > 0 {
		_ = unix.Close(o.process)
	}
}

// locks records that a thread asks for a lock through a handle. A flock lock belongs to the open
// file and outlives the program that asked, so it needs no checks. For other locks, the program is
// inspected again if it may have got a silent handle since the last time.
func (h *handles) locks(fh uint64, l locks.Lock, thread uint32) {
	same := func(o owner) bool { return o.id == l.ID }
	h.mu.RLock()
	f, ok := h.files[fh]
	latest := h.silent[f.Ino].latest
	h.mu.RUnlock()
	if i := slices.IndexFunc(f.owners, same); !ok || i >= 0 && (l.Flock || f.owners[i].seen >= latest) {
		return
	}
	o := owner{id: l.ID}
	if latest > 0 && !l.Flock {
		o = newOwner(l.ID, h.dev, f.Ino, thread, l.PID)
	}
	o.seen = latest
	h.mu.Lock()
	defer h.mu.Unlock()
	o.record = h.recordOwner(fh, &o, l.Flock)
	h.setOwner(fh, o, l.Flock) // the handle stays during a lock request
}

// setOwner adds an owner to a handle, or replaces it. mu is held.
func (h *handles) setOwner(fh uint64, o owner, flock bool) {
	f := h.files[fh]
	f.owners = slices.Clone(f.owners)
	if i := slices.IndexFunc(f.owners, func(other owner) bool { return other.id == o.id }); i >= 0 {
		f.owners[i].forget()
		f.owners[i] = o
	} else {
		f.owners = append(f.owners, o)
	}
	h.files[fh] = f
	if len(h.locked) >= maxContent {
		clear(h.locked)
	}
	if !flock {
		h.locked[f.Ino] = true
	}
	if o.watched() {
		h.watched[fh] = f.Ino
	}
}

// remove deletes a handle and returns it. The caller drops its record, and forgets its owners.
func (h *handles) remove(fh uint64) (f openFile, found bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f, found = h.files[fh]
	if f.silent {
		if s := h.silent[f.Ino]; s.count > 1 {
			h.silent[f.Ino] = silent{s.count - 1, s.latest}
		} else {
			delete(h.silent, f.Ino)
		}
	}
	delete(h.files, fh)
	delete(h.watched, fh)
	h.counts(f, -1)
	return f, found
}

// dropClosed releases the locks of programs that have closed the file without a FLUSH. With ino 0,
// it checks all files.
func (f *fileLocks) dropClosed(ctx context.Context, ino lcfs.Ino) {
	select {
	case f.dropping <- struct{}{}:
	default:
		if ino == 0 {
			return // the next check comes in a second
		}
		select {
		case f.dropping <- struct{}{}:
		case <-ctx.Done():
			return
		}
	}
	defer func() { <-f.dropping }()
	for _, o := range f.handles.closed(ino) {
		_ = f.vol.DropLocks(ctx, o.ino, o.id)
		o.forget()
	}
}

type closedOwner struct {
	owner
	ino lcfs.Ino
}

// closed removes and returns the owners whose locks dropClosed must release.
func (h *handles) closed(ino lcfs.Ino) (gone []closedOwner) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for fh, of := range h.watched {
		if ino != 0 && of != ino {
			continue
		}
		f := h.files[fh]
		var left []owner
		for _, o := range f.owners {
			if o.closed(of) {
				gone = append(gone, closedOwner{o, of})
			} else {
				left = append(left, o)
			}
		}
		f.owners = left
		h.files[fh] = f
		if !slices.ContainsFunc(left, func(o owner) bool { return o.watched() }) {
			delete(h.watched, fh)
		}
	}
	return gone
}
