package holder

import (
	"maps"
	"runtime"
	"slices"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"

	"lcfs/internal/handover"
)

// key names an item. The items of mount 0 belong to the whole process.
type key struct {
	mount int
	name  string
}

// item is a descriptor or a note. The descriptor is no os.File: Go would poll a kernel connection,
// and wake this process for each request.
type item struct {
	fd   int
	note []byte
}

// store owns items. It is safe for concurrent use.
type store struct {
	mu    sync.Mutex
	items map[key]item
}

// put takes over the item's descriptor.
func (s *store) put(k key, it item) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.items == nil {
		s.items = map[key]item{}
	}
	if old, ok := s.items[k]; ok {
		closeFile(old.fd)
	}
	s.items[k] = it
}

// drop forgets an item. A key without a name means all items of the mount.
func (s *store) drop(k key) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for has, it := range s.items {
		if has.mount == k.mount && (k.name == "" || has.name == k.name) {
			closeFile(it.fd)
			delete(s.items, has)
		}
	}
}

func (s *store) noteOf(k key) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.items[k].note
}

// duplicateFile returns a duplicate of an item's descriptor, or noFile.
func (s *store) duplicateFile(k key) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if it, ok := s.items[k]; ok {
		return duplicateFD(it.fd)
	}
	return noFile, nil
}

// allItems returns all items. Their descriptors are valid until the next put or drop.
func (s *store) allItems() map[key]item {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.items)
}

// mountNumbers lists the numbers of the mounts that have items, in ascending order.
func (s *store) mountNumbers() (numbers []int) {
	for k := range s.allItems() {
		if k.mount != 0 {
			numbers = append(numbers, k.mount)
		}
	}
	slices.Sort(numbers)
	return slices.Compact(numbers)
}

// notifyKernel does the write of handover.Holder.Notify. The kernel's result is of no use to the
// caller: the inode may be forgotten, or the mount gone.
func (s *store) notifyKernel(mount int, data []byte, missing int) {
	fd, _ := s.duplicateFile(key{mount, handover.Kernel})
	if fd == noFile {
		return
	}
	defer closeFile(fd)
	parts := [2]unix.Iovec{{Base: unsafe.SliceData(data)}}
	parts[0].SetLen(len(data))
	parts[1].SetLen(missing)
	_, _, _ = unix.Syscall(unix.SYS_WRITEV, uintptr(fd), uintptr(unsafe.Pointer(&parts)), uintptr(len(parts)))
	runtime.KeepAlive(data)
}

func duplicateFD(fd int) (int, error) {
	if fd == noFile {
		return noFile, nil
	}
	return unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
}

func closeFile(fd int) {
	if fd != noFile {
		unix.Close(fd)
	}
}
