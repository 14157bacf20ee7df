package session

import (
	"bytes"
	"errors"
	"os"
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

// TestLockFilesInSharedDirectory: another user could put an unlocked file there, and so have the
// masters end a living session.
func TestLockFilesInSharedDirectory(t *testing.T) {
	r := lockFiles{dir: t.TempDir()}
	if err := errors.Join(os.Chmod(r.dir, 0o777), os.WriteFile(r.path(lcfs.NewSessionID()), nil, 0o644)); err != nil {
		t.Fatal(err)
	}
	defer r.close(true)
	if dead := r.registerAndListDead(lcfs.NewSessionID()); len(dead) > 0 {
		t.Errorf("reported as dead: %x", dead)
	}
}
