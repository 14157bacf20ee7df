package session

import (
	"bytes"
	"path/filepath"
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// TestLockFiles: a session tells the masters of those whose processes have died, once, and never of
// the living.
func TestLockFiles(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T, m *masters, _ *eventLog, cfg Config) {
		cfg.LockDir = t.TempDir()
		var last *wire.Hello
		var p *peer
		begin := func() *Session {
			got := make(chan *Session, 1)
			go func() {
				s, err := Open(bg, cfg)
				if err != nil {
					t.Error(err)
				}
				got <- s
			}()
			p, last = m.welcomeNextStream(false)
			return <-got
		}
		first := begin()
		died := last.Sid
		second := begin()
		go p.serve()
		if len(last.Dead) > 0 {
			t.Error("a living session was called dead")
		}
		first.abandon()
		first.lockFiles.own.Close() // as the kernel does when a process dies
		third := begin()
		if len(last.Dead) != 1 || !bytes.Equal(last.Dead[0], died) {
			t.Errorf("called dead: %x, want %x", last.Dead, died)
		}
		if err := second.Close(bg); err != nil {
			t.Error(err)
		}
		fourth := begin()
		if len(last.Dead) > 0 {
			t.Errorf("told again, or of a session that had ended: %x", last.Dead)
		}
		third.abandon()
		fourth.abandon()
	})
}

// The only session of a machine ends, and the process dies in its next session.
func TestLockFileOfNextSession(t *testing.T) {
	dir, next := filepath.Join(t.TempDir(), "sessions"), lcfs.NewSessionID()
	dying, later := lockFiles{dir: dir}, lockFiles{dir: dir}
	dying.registerAndListDead(lcfs.NewSessionID())
	dying.registerAndListDead(next)
	dying.close(false)
	dead := later.registerAndListDead(lcfs.NewSessionID())
	later.closeDeadFiles()
	later.close(true)
	if len(dead) != 1 || !bytes.Equal(dead[0], next[:]) {
		t.Errorf("reported as dead: %x, want %s", dead, next)
	}
}
