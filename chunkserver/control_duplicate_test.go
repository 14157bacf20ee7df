package chunkserver

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"sync"
	"testing"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/test/harness/memnet"
)

// TestCopiedDisk has a leader give the place of a server to another one, again and again: the
// server's log says what that means.
func TestCopiedDisk(t *testing.T) { memnet.Run(t, testCopiedDisk) }

func testCopiedDisk(t *testing.T) {
	ca, err := pki.NewCA(lcfs.NewClusterID())
	check(t, err)
	m, addr := startMaster(t, ca)
	id, err := ca.NewIdentity(lcfs.RoleChunkserver, "cs-1", time.Now())
	check(t, err)
	said := make(chan struct{})
	say := sync.OnceFunc(func() { close(said) })
	cfg := newConfig(t)
	cfg.Log = slog.New(slog.NewTextHandler(writerFunc(func(b []byte) (int, error) {
		if bytes.Contains(b, []byte("one of them is a copy")) {
			say()
		}
		return len(b), nil
	}), nil))
	check(t, Setup(cfg, id, []string{addr}))
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- Run(ctx, cfg, nil) }()
	key := pki.NewTicketKey()
	for range manyLosses + 1 {
		stream := m.awaitStream(t)
		stream.attach(t, 1, key)
		close(stream.end)
	}
	select {
	case <-said:
	case <-time.After(time.Minute):
		t.Error("its log does not say that there is another server")
	}
	cancel()
	check(t, <-ended)
}

// TestDuplicateDetector: the pause grows while a duplicate server runs, and no other cause is
// mistaken for a duplicate.
func TestDuplicateDetector(t *testing.T) {
	t.Parallel()
	var r duplicateDetector
	taken := func(term uint64) *controlStream { return &controlStream{term: term, since: time.Now()} }
	for i := range uint64(10) {
		if r.pauseAfterStream(taken(i+1), io.EOF) != 0 {
			t.Error("new leaders are taken for another server")
		}
	}
	for range 10 {
		if r.pauseAfterStream(taken(1), lcfs.Unavailable) != 0 {
			t.Error("a bad network is taken for another server")
		}
	}
	for _, l := range []*controlStream{taken(1), {refused: true}} {
		last := time.Duration(0)
		for range 10 {
			rest := r.pauseAfterStream(l, io.EOF)
			if rest < last {
				t.Errorf("a pause of %v after one of %v", rest, last)
			}
			last = rest
			r.pauseAfterStream(&controlStream{}, lcfs.Unavailable) // a master that does not lead
		}
		if last != longestRivalPause {
			t.Errorf("the last pause is %v", last)
		}
		r = duplicateDetector{}
	}
}
