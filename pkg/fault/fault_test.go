package fault

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

func TestNilSetIsSilent(t *testing.T) {
	var s *Set
	if err := s.At("x"); err != nil {
		t.Fatal(err)
	}
}

func TestFailAtHit(t *testing.T) {
	s := new(Set)
	s.Fail("a", 2, io.EOF)
	s.Fail("b", 0, nil)
	for i, want := range []error{nil, io.EOF, nil} {
		if err := s.At("a"); !errors.Is(err, want) {
			t.Errorf("hit %d: got %v, want %v", i+1, err, want)
		}
		if err := s.At("b"); !errors.Is(err, ErrInjected) {
			t.Errorf("hit %d of b: %v", i+1, err)
		}
	}
	if s.Hits("a") != 3 {
		t.Errorf("%d hits", s.Hits("a"))
	}
}

func TestBlock(t *testing.T) {
	s := new(Set)
	reached, release := s.Block("a", 1)
	done := make(chan error)
	go func() { done <- s.At("a") }()
	<-reached
	select {
	case <-done:
		t.Fatal("went on")
	default:
	}
	release()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

func TestKill(t *testing.T) {
	if text := os.Getenv("LCFS_TEST_FAULT"); text != "" {
		s, err := Parse(text)
		if err != nil || s.At("a") != nil {
			os.Exit(1)
		}
		_ = s.At("a")
		os.Exit(2)
	}
	cmd := exec.Command(os.Args[0], "-test.run=^TestKill$")
	cmd.Env = append(os.Environ(), "LCFS_TEST_FAULT=a=kill@2")
	if err := cmd.Run(); !wasKilled(err) {
		t.Fatalf("ended with %v", err)
	}
}

func wasKilled(err error) bool {
	var exit *exec.ExitError
	return errors.As(err, &exit) && exit.Sys().(syscall.WaitStatus).Signal() == syscall.SIGKILL
}

func TestWatch(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "a"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, armed := range []bool{true, false} {
		cmd := exec.Command(os.Args[0], "-test.run=^TestKill$")
		cmd.Env = append(os.Environ(), "LCFS_TEST_FAULT="+dir)
		if err := cmd.Run(); wasKilled(err) != armed {
			t.Errorf("armed %t: ended with %v", armed, err)
		}
	}
	if _, err := os.Stat(filepath.Join(dir, "a"+Passed)); err != nil {
		t.Error(err)
	}
}

func TestParse(t *testing.T) {
	for text, ok := range map[string]bool{
		"": true, "a=fail": true, "a=fail@1, b=kill@2": true,
		"a": false, "=fail": false, "a=fail@0": false, "a=fail@x": false, "a=sleep": false, ",": false,
	} {
		if _, err := Parse(text); (err == nil) != ok {
			t.Errorf("%q: %v", text, err)
		}
	}
}
