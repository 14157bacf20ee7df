package offsitecmd

import (
	"context"
	"os"
	"testing"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"lcfs/cmd/lcfs/internal/target"
	"lcfs/internal/offsite"
	"lcfs/pkg/wire"
)

// outcomeRecorder is a master that keeps the last outcome.
type outcomeRecorder struct {
	wire.AdminClient
	outcome *wire.OffsiteOutcome
}

func (m *outcomeRecorder) RecordOffsite(_ context.Context, q *wire.RecordOffsiteRequest,
	_ ...grpc.CallOption) (*wire.RecordOffsiteReply, error) {
	m.outcome = q.Outcome
	return &wire.RecordOffsiteReply{}, nil
}

// TestOutcomeNeedsNoDirectory: a directory may hang once it has the copy, and the status must still
// get the outcome. A removed directory stands for one that hangs.
func TestOutcomeNeedsNoDirectory(t *testing.T) {
	r, master := runner{options: options{cmd: new(cobra.Command)}}, &outcomeRecorder{}
	j := &job{master: target.MasterIn(r.cmd, ""), admin: master}
	j.Address, j.DataDir = t.TempDir(), t.TempDir()
	if _, err := j.open(t.Context(), false); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(j.Address); err != nil {
		t.Fatal(err)
	}
	var result offsite.Result
	result.Copy.Number = 1
	r.recordOutcome(t.Context(), j, result, nil)
	if !master.outcome.GetIsOnMastersDisk() {
		t.Errorf("the outcome is %v, so the run has looked at the directory again", master.outcome)
	}
}
