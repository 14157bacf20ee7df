package mounts

import (
	"log/slog"
	"testing"
	"time"

	"lcfs/master/internal/sessions"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/pkg/wire"
)

// ending are chunkservers that hear of the end of a session while it is on its way.
type ending struct {
	Servers
	meanwhile func() bool
}

func (e *ending) Refuse(...lcfs.SessionID) { e.meanwhile() }

// TestLateOpen has a mount open a file with requests that are answered while its session ends, and
// after that. Nobody would ever take back that it has it open, and the file would outlive its last
// name.
func TestLateOpen(t *testing.T) {
	machine, err := state.Open(state.Config{Dir: t.TempDir(), Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer machine.Close()
	servers := &ending{}
	all := &Mounts{cfg: Config{Servers: servers}, term: term.New(t.Context(), term.Config{State: machine}),
		table: sessions.New(time.Now(), 1, nil), opens: sessions.NewOpens(), locks: locks.New(),
		byID: map[lcfs.SessionID]*mountStream{}, volumes: &Volumes{}, gate: make(chan struct{})}
	m := &mountStream{all: all, term: all.term, sid: lcfs.NewSessionID()}
	open := func() bool {
		m.readRows(&wire.Get{Inodes: []uint64{7}, Open: true}, false)
		return all.opens.Held(7)
	}
	all.table.Hello(time.Now(), m.sid, 0)
	if !open() { // also without a stream: the mount may come back
		t.Error("not open")
	}
	servers.meanwhile = open
	all.ForgetSession(m.sid)
	if all.opens.Held(7) || open() {
		t.Error("open for ever")
	}
}
