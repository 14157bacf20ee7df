package mountcmd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/membership"
)

// TestHides says what a mount will hide, and nothing of an empty directory.
func TestHides(t *testing.T) {
	dir := t.TempDir()
	var said strings.Builder
	if warnOfHiddenFiles(&said, dir); said.Len() > 0 {
		t.Errorf("of an empty directory it says %s", said.String())
	}
	for _, name := range []string{"d", "b", "a b", "c"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	warnOfHiddenFiles(&said, dir)
	if want := "lcfs: " + dir + ` is not empty: until you unmount, the mount hides the files there ("a b", "b", "c", …); `; !strings.HasPrefix(said.String(), want) {
		t.Errorf("got %s\nwant %s", said.String(), want)
	}
}

// TestTypedPathsInRemedies: a remedy also quotes the paths that the caller has typed.
func TestTypedPathsInRemedies(t *testing.T) {
	missing := t.TempDir() + "/my files"
	if _, err := resolveMountPoint(t.Context(), missing); err == nil || !strings.HasSuffix(err.Error(), "-p '"+missing+"'") {
		t.Errorf("a missing mount point gives %v", err)
	}
	const want = "lcfs mount --master a --state-dir '/my state' /mnt"
	if got := cli.QuoteCommand("lcfs mount "+membership.FormatMountFlags("/my state", "", []string{"a"}), "/mnt"); got != want {
		t.Errorf("the command is %s, want %s", got, want)
	}
}

// TestMountPointNotUTF8: such a mount would fail later, and blame the masters.
func TestMountPointNotUTF8(t *testing.T) {
	dir := t.TempDir() + "/gr\xf6\xdfe"
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := resolveMountPoint(t.Context(), dir); err == nil || !strings.Contains(err.Error(), "UTF-8") {
		t.Errorf("the error is %v", err)
	}
}
