package filecmd

import (
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"lcfs/internal/undoplan"
)

// TestActiveMachine has nothing to undo, but more damage may arrive.
func TestActiveMachine(t *testing.T) {
	for _, active := range []bool{false, true} {
		u := &undoRun{cmd: &cobra.Command{}, plan: &undoplan.Plan{Snapshot: "s", Active: active}}
		u.cmd.SetOut(io.Discard)
		u.cmd.SetErr(io.Discard)
		u.report = newUndoReport(u.plan, "/mnt", "laptop", false)
		err := u.confirmAndUndo(t.Context())
		if (err != nil) != active || active && !strings.Contains(err.Error(), "does not answer") {
			t.Errorf("active: %t, and the result is %v", active, err)
		}
	}
}
