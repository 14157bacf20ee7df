package admincmd

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"lcfs/pkg/wire"
)

// doomingLeader says that each change deletes 3 snapshots.
type doomingLeader struct{ wire.AdminClient }

func (doomingLeader) ListSnapshots(_ context.Context, r *wire.ListSnapshotsRequest,
	_ ...grpc.CallOption) (*wire.ListSnapshotsReply, error) {
	if len(r.Change.GetSchedule()) == 0 && r.Change.GetProtect() == "" {
		return &wire.ListSnapshotsReply{}, nil
	}
	return &wire.ListSnapshotsReply{Doomed: new(uint32(3))}, nil
}

func TestChangeSaysHowManySnapshotsGo(t *testing.T) {
	var said strings.Builder
	cmd := snapshotScheduleCommand()
	cmd.SetContext(t.Context())
	cmd.SetErr(&said)
	for _, err := range []error{cmd.Flags().Set("yes", "true"),
		confirmSchedule(cmd, doomingLeader{}, map[string]string{"daily": "1"}),
		confirmSettings(cmd, doomingLeader{}, map[string]string{"protect": "off"}),
		confirmSettings(cmd, doomingLeader{}, map[string]string{"balance": "off"})} {
		if err != nil {
			t.Error(err)
		}
	}
	if want := strings.Repeat("lcfs: warning: This change deletes 3 snapshots for good.\n", 2); said.String() != want {
		t.Errorf("the commands say %q, want %q", &said, want)
	}
}
