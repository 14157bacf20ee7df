package servercmd

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/host"
	"lcfs/internal/keydir"
	"lcfs/pkg/lcfs"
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

// Only a mark that names changes needs --force. The plan then names them, too.
func TestLeaveKeepsLateChanges(t *testing.T) {
	const successor, changes = "master-3 at b:9400\n", "has confirmed 3 changes of files that its successor lacks"
	for mark, isRefused := range map[string]bool{successor: false, successor + changes + "\n": true} {
		path, id := t.TempDir(), "lcfs://"+lcfs.NewClusterID().String()+"/master/master-1\n"
		err := errors.Join(os.WriteFile(filepath.Join(path, "id"), []byte(id), 0o600),
			os.WriteFile(filepath.Join(path, "replaced"), []byte(mark), 0o600))
		dir, notOpened := host.OpenServerDir(path)
		if err := errors.Join(err, notOpened); err != nil {
			t.Fatal(err)
		}
		defer dir.Close()
		d := &departure{dirs: []*host.ServerDir{dir}}
		err = d.refuseLateChanges(t.Context())
		if strings.Contains(lcfs.RemedyOf(err), "Save its last changes") != isRefused {
			t.Errorf("with the mark %q, the command says %v", mark, err)
		}
		d.machine.force = true
		err = d.refuseLateChanges(t.Context())
		if err != nil || slices.Contains(d.risks, "master-1 "+changes) != isRefused {
			t.Errorf("with the mark %q and --force, the risks are %q, %v", mark, d.risks, err)
		}
	}
}
