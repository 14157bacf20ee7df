package cluster

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const (
	// LastRelease is the commit of the newest release.
	LastRelease = "e5ebca6f"
	// Release05 and Release04 are the commits of 0.5 and 0.4. Their data opens, and their processes
	// are refused.
	Release05, Release04 = "438f834d", "7ae0fbbb"
)

// Release returns the path of lcfs as of an earlier commit. The program is built once for each
// machine. Without the commit, as in a shallow clone, the test is skipped.
func Release(t testing.TB, commit string) string {
	t.Helper()
	root, err := sourceTree()
	if err != nil {
		t.Fatal(err)
	}
	if exec.Command("git", "-C", root, "cat-file", "-e", commit).Run() != nil { // a shallow clone
		t.Skip("git does not have the commit ", commit)
	}
	var said strings.Builder
	build := exec.Command("bash", "-ec", `. scripts/lib.sh; need_go; lcfs_release "$0"`, commit)
	build.Dir, build.Stderr = root, &said
	path, err := build.Output()
	if err != nil {
		t.Fatalf("build lcfs of %s: %v\n%s", commit, err, &said)
	}
	return strings.TrimSpace(string(path))
}

// SetProgram chooses the program for the next starts of the named process; "" is bin/lcfs.
func (c *Cluster) SetProgram(name, program string) error {
	link := filepath.Join(c.Dir, "run", name+".lcfs")
	if err := os.Remove(link); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if program == "" {
		return nil
	}
	return os.Symlink(program, link)
}
