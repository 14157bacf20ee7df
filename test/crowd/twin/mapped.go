package twin

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"lcfs/test/cluster"
)

// mappingSize is the length of all mappings. Most of them reach beyond the end of their file.
const mappingSize = 24 * page

// mapping is a shared mapping from the start of a file. It outlives its descriptor.
type mapping struct {
	exists, writable bool
	// local has the local file with O_PATH. It stays open, so that ext4 does not give a number in
	// filesystem.stored to another file.
	local int
}

func (t *twin) mapFile() {
	slot, ok := t.chooseFile()
	if !ok || t.held[slot].flags&unix.O_APPEND != 0 && cluster.LinuxBefore(6, 6) { // see docs/reference/semantics.md
		return
	}
	i := t.IntN(len(t.mappings))
	access := unix.PROT_READ | pickOne(t, 0, unix.PROT_WRITE, unix.PROT_WRITE, unix.PROT_WRITE)
	t.unmap(i)
	if !t.compareErrors(fmt.Sprintf("map%d = mmap fd%d, access %d", i, slot, access), func(s *side) error {
		var st unix.Stat_t
		err := unix.Fstat(s.fds[slot], &st)
		if s.mapped[i] = st.Ino; err == nil {
			s.memory[i], err = unix.Mmap(s.fds[slot], 0, mappingSize, access, unix.MAP_SHARED)
		}
		return err
	}) {
		return
	}
	local, err := unix.Open(procPath(t.local.fds[slot]), unix.O_PATH, 0)
	t.must(err)
	t.mappings[i] = mapping{exists: true, writable: access&unix.PROT_WRITE != 0, local: local}
}

// storeToMapping stores only before the end of the file; see "Stores through a mapping" in
// docs/reference/semantics.md.
func (t *twin) storeToMapping() {
	i := t.IntN(len(t.mappings))
	if !t.mappings[i].writable {
		return
	}
	var st unix.Stat_t
	t.must(unix.Fstat(t.mappings[i].local, &st))
	end := min(st.Size, mappingSize)
	if end == 0 {
		return
	}
	off := t.Int64N(end)
	b := t.chooseBytes(min(1+t.chooseSize(), end-off))
	t.compareErrors(fmt.Sprintf("store map%d, %d bytes at %d", i, len(b), off), func(s *side) error {
		s.stored[s.mapped[i]] = true
		return copyMapped(s.memory[i][off:], b)
	})
	if t.oneIn(6) {
		t.syncMapping(i)
	}
}

// loadFromMapping reads within one page, which may lie behind the end of the file.
func (t *twin) loadFromMapping() {
	i, off := t.IntN(len(t.mappings)), t.chooseSize()%mappingSize
	if !t.mappings[i].exists {
		return
	}
	t.compareResults(fmt.Sprintf("load map%d at %d", i, off), func(s *side) (any, error) {
		b := make([]byte, page-off%page)
		err := copyMapped(b, s.memory[i][off:])
		return describeBytes(b), err
	})
}

func copyMapped(to, from []byte) (err error) {
	defer func() {
		if recover() != nil {
			err = errors.New("SIGBUS")
		}
	}()
	copy(to, from)
	return nil
}

func (t *twin) syncMapping(i int) {
	t.compareErrors(fmt.Sprint("msync map", i), func(s *side) error { return unix.Msync(s.memory[i], unix.MS_SYNC) })
}

func (t *twin) unmapAny() { t.unmap(t.IntN(len(t.mappings))) }

func (t *twin) unmap(i int) {
	if t.mappings[i].exists {
		t.compareErrors(fmt.Sprint("munmap map", i), func(s *side) error { return unix.Munmap(s.memory[i]) })
		t.mappings[i] = mapping{}
	}
}
