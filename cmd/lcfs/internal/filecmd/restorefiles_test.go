package filecmd

import (
	"errors"
	"io"
	"os"
	"testing"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/treecopy"
)

func TestRestoreReportsChangeOnce(t *testing.T) {
	dir := t.TempDir()
	if err := errors.Join(os.Mkdir(dir+"/now", 0o700), os.Mkdir(dir+"/past", 0o700),
		os.WriteFile(dir+"/past/f", nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	for _, dry := range []bool{true, false} {
		r := &restoreFiles{cmd: &cobra.Command{}, dry: dry, asJSON: true, out: io.Discard, warn: t.Output(),
			restorer: &treecopy.Restorer{}, told: map[string]bool{}}
		r.cmd.Flags().Bool("yes", true, "")
		err := r.confirmAndRestore(t.Context(), []treecopy.Target{{Now: dir + "/now", Past: "../past", Below: "f"}})
		if got := r.report.Changes; err != nil || len(got) != 1 || got[0].Action != "restore" {
			t.Errorf("with --dry-run=%v, the JSON has the changes %+v: %v", dry, got, err)
		}
	}
}
