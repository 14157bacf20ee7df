package store

import (
	"bytes"
	"os"
	"testing"

	"lcfs/pkg/lcfs"
)

func TestFence(t *testing.T) {
	t.Parallel()
	h := newStore(t)
	boot := h.Boot()
	check(t, h.AcceptLeader(Leader{Incarnation: 1, Term: 5}))
	check(t, h.AcceptLeader(Leader{Incarnation: 1, Term: 5}))
	wantKind(t, "past term", h.AcceptLeader(Leader{Incarnation: 1, Term: 4}), lcfs.Fenced)
	h.restart()
	wantKind(t, "past term after a restart", h.AcceptLeader(Leader{Incarnation: 1, Term: 4}), lcfs.Fenced)
	check(t, h.AcceptLeader(Leader{Incarnation: 2, Term: 1}))
	wantKind(t, "past incarnation", h.AcceptLeader(Leader{Incarnation: 1, Term: 9}), lcfs.Fenced)
	if h.Boot() <= boot {
		t.Errorf("boot %d after %d", h.Boot(), boot)
	}
	// A directory blocks only this file. Without tmp the disk would fail at some moment, and from
	// then on a leader is only remembered.
	blocked := h.disks[0].path(fenceFile)
	check(t, os.Remove(blocked))
	check(t, os.Mkdir(blocked, 0o700))
	wantKind(t, "leader that cannot be noted", h.AcceptLeader(Leader{Incarnation: 3, Term: 1}), lcfs.Exist)
	if got := h.NewestLeader(); got.Incarnation != 2 {
		t.Errorf("obeyed %+v", got)
	}
	check(t, os.Remove(blocked))
	check(t, h.AcceptLeader(Leader{Incarnation: 2, Term: 1}))
}

// TestFenceOfGroup: only a later version can tell the leaders of several groups apart.
func TestFenceOfGroup(t *testing.T) {
	b := appendFence(nil, Leader{Incarnation: 2, Term: 3}, 4)
	b[13] = 1
	_, _, err := parseFence(b)
	wantKind(t, "another group", err, lcfs.VersionMismatch)
}

func FuzzFence(f *testing.F) {
	f.Add(appendFence(nil, Leader{1, 2, [16]byte{4}}, 3))
	f.Fuzz(func(t *testing.T, b []byte) {
		if l, boot, err := parseFence(b); err == nil && !bytes.HasPrefix(appendFence(nil, l, boot), b) {
			t.Errorf("%x became %+v, %d", b, l, boot)
		}
	})
}
