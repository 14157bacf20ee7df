package handovertest

import (
	"io"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/internal/handover"
)

// Memory is a handover.Memory with access to its file.
type Memory struct {
	*handover.Memory
	File *os.File
}

// keeper is a holder that keeps one file.
type keeper struct {
	handover.Holder
	file *os.File
}

func (k *keeper) Keep(name string, fd int) error {
	fd, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
	k.file = os.NewFile(uintptr(fd), name)
	return err
}

// New returns an empty Memory, which ends with the test.
func New(t testing.TB) Memory {
	return shareMemory(t, handover.New())
}

func shareMemory(t testing.TB, m *handover.Memory) Memory {
	k := &keeper{}
	must(t, m.Share(k))
	t.Cleanup(func() {
		m.Close()
		k.file.Close()
	})
	return Memory{m, k.file}
}

// Heir returns what the next process would inherit if this one died now. It is a copy, so the users
// of m may go on afterwards. They must not change m during the call.
func (m Memory) Heir(t testing.TB) Memory {
	fd, err := unix.MemfdCreate("heir", unix.MFD_CLOEXEC)
	must(t, err)
	file := os.NewFile(uintptr(fd), "heir")
	size, err := m.File.Seek(0, io.SeekEnd)
	must(t, err)
	must(t, file.Truncate(size))
	for end := int64(0); ; {
		from, err := m.File.Seek(end, unix.SEEK_DATA)
		if err != nil { // only holes follow
			break
		}
		end, err = m.File.Seek(from, unix.SEEK_HOLE)
		must(t, err)
		_, err = io.Copy(io.NewOffsetWriter(file, from), io.NewSectionReader(m.File, from, end-from))
		must(t, err)
	}
	heir, err := handover.Inherit(file)
	must(t, err)
	return shareMemory(t, heir)
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
