package main

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// TestNamesInErrors: a name in an error cannot control the terminal, and is escaped only once.
func TestNamesInErrors(t *testing.T) {
	const name, want = "größe\x1b[7m\xff\u202e", `größe\x1b[7m\xff\u202e`
	var said strings.Builder
	report(&said, fail("clone "+plain(name), &os.PathError{Op: "open", Path: name, Err: errors.New("no")}, ""))
	if strings.Count(said.String(), want) != 2 {
		t.Errorf("the error is %q", said.String())
	}
}

// TestNamesInRemedies pastes the command of a remedy into a shell, which must get just the path.
func TestNamesInRemedies(t *testing.T) {
	for _, point := range []string{"/mnt/team", "/a;echo b", "/a';echo b;'", "/$(echo b)", "/a   b", "/a\n\x1b[7m\\"} {
		var said strings.Builder
		report(&said, silent(point, point))
		_, command, _ := strings.Cut(said.String(), "lcfs umount ")
		command, _, _ = strings.Cut(command, " removes")
		if point == "/mnt/team" {
			command = strings.TrimSuffix(command, "'")
		}
		got, err := exec.Command("bash", "-c", "printf '<%s>' "+command).Output()
		if err != nil || string(got) != "<"+point+">" {
			t.Errorf("%q gives the shell %q, %v", said.String(), got, err)
		}
	}
}

// TestTypedPathsInRemedies: a remedy also quotes the paths that the caller has typed.
func TestTypedPathsInRemedies(t *testing.T) {
	missing := t.TempDir() + "/my files"
	if _, err := resolveMountPoint(t.Context(), missing); err == nil || !strings.HasSuffix(err.Error(), "-p '"+missing+"'") {
		t.Errorf("a missing mount point gives %v", err)
	}
	const want = "lcfs mount --master a --state-dir '/my state' /mnt"
	if got := quoteCommand("lcfs mount "+formatMountFlags("/my state", []string{"a"}), "/mnt"); got != want {
		t.Errorf("the command is %s, want %s", got, want)
	}
}
