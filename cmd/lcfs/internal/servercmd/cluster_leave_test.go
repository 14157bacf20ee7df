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
	for _, hasFile := range []bool{false, true} {
		dir := t.TempDir()
		file := filepath.Join(dir, keydir.UnsentDir, "0")
		err := os.Mkdir(filepath.Dir(file), 0o700)
		if hasFile {
			err = errors.Join(err, os.WriteFile(file, []byte("changes"), 0o600))
		}
		if err != nil {
			t.Fatal(err)
		}
		var said strings.Builder
		d := &departure{keyDirs: []string{dir}, machine: machinePlan{cmd: &cobra.Command{}}}
		d.machine.cmd.SetErr(&said)
		d.machine.cmd.Flags().Bool("yes", true, "")
		if err := d.confirmPlan(t.Context()); err != nil ||
			strings.Contains(said.String(), "Unsent changes go with that key") != hasFile {
			t.Errorf("with a file (%v), the command says %q, %v", hasFile, &said, err)
		}
	}
}
