package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lcfs/pkg/client"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

// shelf is a directory in which a test goes on writing files.
type shelf struct {
	*testing.T
	dir     string
	written int
}

func (s *shelf) write() {
	s.Helper()
	s.written++
	f, err := os.Create(filepath.Join(s.dir, fmt.Sprint(s.written)))
	if err == nil {
		_, err = fmt.Fprint(f, s.written)
		err = errors.Join(err, f.Sync(), f.Close())
	}
	if err != nil {
		s.Fatalf("file %d: %v", s.written, err)
	}
}

func (s *shelf) check() {
	s.Helper()
	for n := range s.written {
		if b, err := os.ReadFile(filepath.Join(s.dir, fmt.Sprint(n+1))); err != nil || string(b) != fmt.Sprint(n+1) {
			s.Errorf("file %d has %q, %v", n+1, b, err)
		}
	}
}

// storedIdentities returns what each server and the machine that mounts keep now, by directory.
func storedIdentities(t *testing.T, c *Cluster) map[string]*pki.Identity {
	t.Helper()
	all := map[string]*pki.Identity{}
	for _, pattern := range []string{"data/*", "state/*"} {
		dirs, err := filepath.Glob(filepath.Join(c.Dir, pattern))
		if err != nil {
			t.Fatal(err)
		}
		for _, dir := range dirs {
			if all[dir], err = pki.Load(dir); err != nil {
				t.Fatal(err)
			}
		}
	}
	return all
}

// TestCertificates has a mount write on while all certificates are renewed again and again, and
// servers are killed in between.
func TestCertificates(t *testing.T) {
	if testing.Short() {
		t.Skip("takes a minute")
	}
	c := New(t, Config{Masters: 1, Chunkservers: 2, Replicas: 2, Mounts: 1, Set: []string{"certificate-life=2m"}})
	files := &shelf{T: t, dir: c.Mounts[0]}
	for _, victim := range []string{"", "chunkserver-1", "master-1"} {
		before := storedIdentities(t, c)
		if victim != "" {
			c.Kill(t, victim)
			c.Up(t)
		}
		Wait(t, "all certificates to be renewed", func() error {
			files.write()
			for dir, now := range storedIdentities(t, c) {
				if now.Cert.Leaf.Equal(before[dir].Cert.Leaf) {
					return fmt.Errorf("%s has its old one", dir)
				}
			}
			return nil
		})
	}
	files.check()
}

// masterAnswerTo is what a master says to somebody who shows a certificate.
func masterAnswerTo(t *testing.T, addr string, i *pki.Identity) string {
	t.Helper()
	conn, err := client.Network{}.DialMaster(addr, i)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_, err = wire.NewEnrolmentClient(conn).Renew(t.Context(), &wire.RenewRequest{})
	return fmt.Sprint(err)
}

// TestAuthority replaces the cluster's authority while a mount writes on. The master that is asked
// to is killed in the middle of it, and goes on when it is asked again. At the end nothing counts
// that was on anybody's disk before.
func TestAuthority(t *testing.T) {
	if testing.Short() {
		t.Skip("takes a minute")
	}
	c := New(t, Config{Masters: 3, Chunkservers: 2, Replicas: 2, Mounts: 1, Set: []string{"certificate-life=2m"}})
	files := &shelf{T: t, dir: c.Mounts[0]}
	files.write()
	Wait(t, "all masters to vote", func() error {
		status, err := c.Status()
		if err == nil && status.Health != "HEALTHY" {
			err = fmt.Errorf("%+v", status.Reasons)
		}
		return err
	})
	stolen := storedIdentities(t, c)
	replace := func() (done chan error, said *strings.Builder) {
		done, said = make(chan error, 1), &strings.Builder{}
		cmd := c.Command("authority", "replace")
		cmd.Stdout, cmd.Stderr = said, said
		go func() { done <- cmd.Run() }()
		return done, said
	}
	first, said := replace()
	Wait(t, "the status to say so", func() error {
		out, err := c.Command("status").Output()
		if !strings.Contains(string(out), "authority is being replaced") {
			return fmt.Errorf("%s, %w", out, err)
		}
		return nil
	})
	c.Kill(t, "master-1")
	if err := <-first; err == nil || !strings.Contains(said.String(), "run the command again") {
		t.Errorf("its master was killed: %v, %s", err, said)
	}
	c.Up(t)
	second, said := replace()
	for over := false; !over; {
		files.write()
		select {
		case err := <-second:
			if over = true; err != nil {
				t.Fatalf("%v: %s", err, said)
			}
		default:
		}
	}
	status, err := c.Status()
	if err != nil {
		t.Fatal(err)
	}
	Wait(t, "all masters to have heard of it", func() error {
		for dir, now := range storedIdentities(t, c) {
			for _, m := range status.Masters {
				const out = "authority was replaced"
				before, after := masterAnswerTo(t, m.Addr, stolen[dir]), masterAnswerTo(t, m.Addr, now)
				if !strings.Contains(before,
					out) || strings.Contains(after, out) {
					return fmt.Errorf("%s says to %s: %s, and with what it had before: %s", m.ID, dir, after, before)
				}
			}
		}
		return nil
	})
	files.check()
}
