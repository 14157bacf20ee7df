package admincmd

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/internal/when"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

const (
	eventsShown = 20          // without --since
	eventsEvery = time.Second // with --follow
)

// event is the JSON form of an event; docs/reference/scripting.md describes the fields.
type event struct {
	Number uint64    `json:"number"`
	At     time.Time `json:"at"`
	Kind   string    `json:"kind"`
	Server string    `json:"server"`
	Object string    `json:"object"`
	Text   string    `json:"text"`
}

func eventsCommand() *cobra.Command {
	a := &target.Master{}
	var since string
	var follow, asJSON bool
	cmd := &cobra.Command{
		Use: "events", Short: "Show the cluster's recent events, such as failures and repairs",
		Long: `Shows the last 20 events, the newest last, or all events since a given time: failures and recoveries
of servers and disks, repairs, mounts, snapshots and changes of settings. The masters keep the last 10,000 events,
which cover a month or more. Times are in this machine's time zone.`,
		Example: "  lcfs events\n  lcfs events --since 2h\n  lcfs events --since yesterday --json\n  lcfs events --follow",
		Args:    cli.ExactArgs(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			q := &wire.EventsRequest{Last: eventsShown}
			if cmd.Flags().Changed("since") {
				from, err := when.ParseSince(since, time.Now())
				if err != nil {
					return cli.RefuseValue(cmd, "since", err)
				}
				q = &wire.EventsRequest{Since: from.UnixNano()}
			}
			show := showEvent
			if asJSON {
				show = func(w io.Writer, e event) error { return json.NewEncoder(w).Encode(e) }
			}
			return printEvents(cmd, a, q, follow, show)
		},
	}
	declareClientFlags(cmd, a, &asJSON)
	cmd.Flags().StringVar(&since, "since", "", "show all events since this time: 2h, yesterday, 2026-12-20, '2026-12-20 18:30'")
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "keep running, and show new events")
	return cmd
}

// printEvents prints the events that q selects. With follow it keeps polling, also while no master
// answers.
func printEvents(cmd *cobra.Command, a *target.Master, q *wire.EventsRequest, follow bool,
	show func(io.Writer, event) error) error {
	silent, shown := false, false
	for {
		r, err := fetchEvents(cmd.Context(), a, q)
		switch {
		case cmd.Context().Err() != nil && follow:
			return nil
		case err != nil && (!follow || !shown):
			return cli.Fail("ask for events", err, "")
		case err != nil && !silent:
			silent = true
			fmt.Fprintln(cmd.ErrOrStderr(), "lcfs: no master answers; the missed events follow once a master answers")
		case err == nil:
			silent, shown, q.Last = false, true, 0
		}
		for _, e := range r.GetEvents() {
			q.After = e.Number
			next := event{e.Number, time.Unix(0, e.At), e.Kind, e.Server, e.Object, e.Text}
			if err := show(cmd.OutOrStdout(), next); err != nil {
				return err
			}
		}
		if q.After = cmp.Or(r.GetNext(), q.After); r.GetNext() > 0 {
			continue
		}
		if !follow || wait.Sleep(cmd.Context(), eventsEvery) != nil {
			return nil //nolint:nilerr // Ctrl-C is the normal end of --follow
		}
	}
}

func fetchEvents(ctx context.Context, a *target.Master, q *wire.EventsRequest) (*wire.EventsReply, error) {
	ctx, cancel := cli.WithPatience(ctx)
	defer cancel()
	return a.FetchEvents(ctx, q)
}

func showEvent(w io.Writer, e event) error {
	_, err := fmt.Fprintf(w, "%s  %s\n", e.At.Format(time.DateTime), cli.Escape(e.Text))
	return err
}
