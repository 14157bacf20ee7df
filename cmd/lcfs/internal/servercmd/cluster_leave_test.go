package servercmd

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"lcfs/internal/keydir"
)

func TestLeaveWarnsOfUnsentChanges(t *testing.T) {
	for _, content := range []string{"", "changes"} { // an empty file has none
		dir := t.TempDir()
		file := filepath.Join(dir, keydir.UnsentDir, "0")
		if err := errors.Join(os.Mkdir(filepath.Dir(file), 0o700),
			os.WriteFile(file, []byte(content), 0o600)); err != nil {
			t.Fatal(err)
		}
		var said strings.Builder
		d := &departure{keyDirs: []string{dir}, machine: machinePlan{cmd: &cobra.Command{}}}
		d.machine.cmd.SetErr(&said)
		d.machine.cmd.Flags().Bool("yes", true, "")
		if err := d.confirmPlan(t.Context()); err != nil ||
			strings.Contains(said.String(), "Unsent changes go with that key") != (content != "") {
			t.Errorf("with %q in the file, the command says %q, %v", content, &said, err)
		}
	}
}
