package main

import (
	"fmt"
	"os"
	"os/user"
	"strings"
	"testing"
)

// TestServiceElsewhere types directories as they are seen from the working directory, which a
// service does not share.
func TestServiceElsewhere(t *testing.T) {
	me, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	dir, said := t.TempDir(), &strings.Builder{}
	t.Chdir(dir)
	t.Setenv("LCFS_CONFIG", "empty.toml")
	if err := os.WriteFile("empty.toml", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := newRootCommand()
	cmd.SetErr(said)
	cmd.SetArgs([]string{"master", "--init", "--data-dir=m", "--listen=127.0.0.1:0", "--gossip=", "--http=",
		"--hand-to=" + me.Username})
	if err := cmd.ExecuteContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	if want := fmt.Sprintf("lcfs-master.data-dir = %q", dir+"/m"); !strings.Contains(said.String(), want) {
		t.Errorf("it says %swant %s", said, want)
	}
}
