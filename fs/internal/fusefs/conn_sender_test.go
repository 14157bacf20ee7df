package fusefs

import (
	"os"
	"os/exec"
	"runtime"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"lcfs/pkg/lcfs"
)

// TestSenderOfRequest lets a thread with a uid of its own stand for a program.
func TestSenderOfRequest(t *testing.T) {
	runtime.LockOSThread() // for good, so the thread ends with the test
	_ = unix.Setfsuid(1234)
	own, _ := unix.SetfsuidRetUid(-1)
	thread, uid := uint32(unix.Gettid()), uint32(own)
	const opCreate = 35
	for name, c := range map[string]struct {
		idmapped                   bool
		opcode, sent, thread, want uint32
	}{
		"the kernel sends the uid":             {false, opLookup, 7, 0, 7},
		"the kernel sends none":                {true, opLookup, noID, thread, uid},
		"the kernel sends the owner of a file": {true, opCreate, 0, thread, uid},
		"another pid namespace":                {true, opCreate, 0, 0, noID},
		"a thread that has ended":              {true, opLookup, noID, 1 << 30, noID},
		"the zeros of a release":               {false, opRelease, 0, thread, noID},
		"the zeros of a write-back":            {false, opWrite, 0, thread, noID},
	} {
		in := fuse.WriteIn{WriteFlags: fuse.WRITE_CACHE}
		in.Uid = c.sent
		r := request{in: bytesOf(&in),
			call: &call{conn: &conn{idmapped: c.idmapped}, opcode: c.opcode, thread: c.thread}}
		if got, ok := r.senderUID(); got != c.want || ok != (c.want != noID) {
			t.Errorf("%s: the user is %d (%v), want %d", name, got, ok, c.want)
		}
	}
}

// TestHiddenNames checks that only this process's children find a mapped file by its hidden name.
func TestHiddenNames(t *testing.T) {
	child := exec.Command("true")
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	s := newMappingSyncer("", newHandles("", nil))
	s.handles.maps[7] = 1
	for thread, want := range map[int]bool{child.Process.Pid: true, os.Getppid(): false, 0: false} {
		in := fuse.InHeader{NodeId: uint64(lcfs.RootIno)}
		r := request{in: bytesOf(&in), call: &call{conn: &conn{top: lcfs.RootIno}, thread: uint32(thread)}}
		if _, found := s.findHiddenName(&r, s.prefix+"7"); found != want {
			t.Errorf("the thread %d finds a mapped file by its hidden name: %v, want %v", thread, found, want)
		}
	}
	if err := child.Wait(); err != nil {
		t.Errorf("find has taken the exit status: %v", err)
	}
}
