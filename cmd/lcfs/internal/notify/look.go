package notify

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/lookup"
	"lcfs/pkg/wire"
)

const callTimeout = 5 * time.Second

// lossKinds are the kinds of events that say that data was lost.
var lossKinds = []string{"undone", "stores-lost", "changes-lost", "went-back"}

// sight is the result of one look at the cluster.
type sight struct {
	status    *status.Cluster      // nil: no master answers
	err       error                // why none does
	unmounted bool                 // the cluster is a local volume, which has stopped in order
	notes     *wire.ShareNoteReply // nil: no leader passes notes
	losses    []*wire.Event        // the oldest first
	newest    int64                // the time of the newest event, by the masters' clock; 0: unknown
}

func (s *sight) hasLeader() bool { return s.status != nil && s.status.Leaderless == nil }

// observer asks the masters.
type observer struct {
	cmd    *cobra.Command
	newest int64         // the time of the newest event that readLosses has read
	losses []*wire.Event // as of that event
}

// look passes a note on, and returns the status with the losses after a time of the masters' clock.
func (o *observer) look(ctx context.Context, cluster target.Choice, note *wire.ShareNoteRequest, after int64) sight {
	var s sight
	for _, alone := range []bool{false, true} { // without a leader, any master reports its own view
		ctx, cancel := context.WithTimeout(ctx, 2*cli.Patience)
		s.err = cluster.Call(ctx, o.cmd, func(ctx context.Context, c wire.AdminClient) error {
			b, err := membership.FetchStatus(ctx, c, alone)
			if err != nil {
				return err
			}
			got := status.New()
			if err := json.Unmarshal(b, got); err != nil {
				return err
			}
			s.status = got
			if !s.hasLeader() && !alone {
				return wire.ToStatus(lcfs.Unavailable) // another master may have a leader
			}
			ctx, cancel := context.WithTimeout(ctx, callTimeout)
			defer cancel()
			if s.hasLeader() {
				s.notes, _ = c.ShareNote(ctx, note) // the next look tries again
			}
			o.readLosses(ctx, c, after)
			return nil
		})
		cancel()
		if s.status != nil {
			break
		}
	}
	s.losses, s.newest, s.unmounted = o.losses, o.newest, s.status == nil && cluster.IsUnmounted()
	return s
}

// readLosses searches the events if there is a new one. After a failure, the next look does that.
func (o *observer) readLosses(ctx context.Context, c wire.AdminClient, after int64) {
	r, err := c.Events(ctx, &wire.EventsRequest{Last: 1})
	if err != nil || len(r.Events) == 0 || r.Events[0].At == o.newest {
		return
	}
	newest := r.Events[0].At
	var losses []*wire.Event
	for q := (&wire.EventsRequest{Since: after + 1}); ; q.After = r.Next { // numbers go back with a restore
		if r, err = c.Events(ctx, q); err != nil {
			return
		}
		for _, e := range r.Events {
			if slices.Contains(lossKinds, strings.TrimPrefix(e.Kind, "inside-")) { // a further volume's
				losses = append(losses, e)
			}
		}
		if r.Next <= q.After {
			o.newest, o.losses = newest, losses
			return
		}
	}
}

// isMachineUp reports whether the machine of a server answers, even if the server is dead.
func isMachineUp(ctx context.Context, addr string) bool {
	lookup.Await(ctx, addr)
	conn, err := lookup.Dial(ctx, &net.Dialer{Timeout: callTimeout}, addr)
	if err == nil {
		conn.Close()
	}
	return err == nil || errors.Is(err, syscall.ECONNREFUSED)
}
