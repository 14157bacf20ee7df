package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

func snapshotCommand() *cobra.Command {
	cmd := group("snapshot", "Keep the volume as it is now, and look at what is kept")
	cmd.Long = `A snapshot is the whole volume as it was at some moment. Every directory shows its own past: .snapshots/NAME in it is that directory
as it was, to read and to copy from. Snapshots are taken every hour by themselves, and go by themselves; one that you take stays
until you delete it.`
	cmd.AddCommand(snapshotCreate(), snapshotList(), snapshotDiff(), snapshotDelete(), snapshotSchedule())
	return cmd
}

// snapshotFlags declares the flags of the commands that also work on clients.
func snapshotFlags(cmd *cobra.Command, a *admin, asJSON *bool) {
	a.flags(cmd)
	stateDirFlag(cmd, &a.stateDir)
	mastersFlag(cmd, &a.masters)
	cmd.Flags().BoolVar(asJSON, "json", false, "print JSON")
}

func snapshotCreate() *cobra.Command {
	a := &admin{}
	var asJSON bool
	cmd := &cobra.Command{
		Use: "create [NAME]", Short: "Take a snapshot that stays until it is deleted",
		Long: `Takes a snapshot of the whole volume and prints its name: the time, unless you give another one. All mounts are asked first to send
what programs have written; those that do not within some seconds are named. Programs go on meanwhile. The snapshot stays until
somebody deletes it, and so does the space of what is deleted or overwritten from now on.`,
		Example: "  lcfs snapshot create\n  lcfs snapshot create before-the-upgrade", Args: between(0, 1, "one NAME, or none"),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := patient(cmd.Context())
			defer cancel()
			q := &wire.TakeSnapshotRequest{}
			if len(args) > 0 {
				if q.Name = args[0]; !utf8.ValidString(q.Name) {
					return misused(cmd, "%q is no text in UTF-8", q.Name)
				}
			}
			var r *wire.TakeSnapshotReply
			err := a.anywhere(ctx, func(ctx context.Context, c wire.AdminClient) (err error) {
				r, err = c.TakeSnapshot(ctx, q)
				return err
			})
			if err != nil {
				return fail("take a snapshot", err, snapshotRemedies[lcfs.KindOf(err)])
			}
			if asJSON {
				return json.NewEncoder(cmd.OutOrStdout()).Encode(struct {
					snapshot
					Without []string `json:"without"`
				}{snapshotOf(r.Snapshot), append([]string{}, r.Without...)})
			}
			for _, mount := range r.Without {
				fmt.Fprintf(cmd.ErrOrStderr(), "%s has not answered: what it had not sent yet is not in the snapshot\n",
					plain(mount))
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), r.Snapshot.Name)
			return err
		},
	}
	snapshotFlags(cmd, a, &asJSON)
	return cmd
}

var snapshotRemedies = map[lcfs.Kind]string{
	lcfs.Exist:       "choose another name, or none to get the time",
	lcfs.Invalid:     "choose another name",
	lcfs.Limit:       "delete some with 'lcfs snapshot delete'",
	lcfs.NotFound:    "'lcfs snapshot list' has those that there are",
	lcfs.Unsupported: "run the same version of lcfs on all masters, and try again once they have run for some seconds",
}

// snapshot is the JSON form of a snapshot.
type snapshot struct {
	Name      string    `json:"name"`
	Taken     time.Time `json:"taken"`
	Scheduled bool      `json:"scheduled"` // the schedule takes and deletes it
	Bytes     int64     `json:"bytes"`     // deleted or overwritten between this snapshot and the next
}

func snapshotOf(s *wire.Snapshot) snapshot {
	return snapshot{Name: s.Name, Taken: time.Unix(0, s.Taken), Scheduled: s.Scheduled, Bytes: s.Bytes}
}

// snapshots asks a master for the list of snapshots and their schedule.
func (a *admin) snapshots(ctx context.Context) (r *wire.ListSnapshotsReply, err error) {
	err = a.anywhere(ctx, func(ctx context.Context, c wire.AdminClient) (err error) {
		r, err = c.ListSnapshots(ctx, &wire.ListSnapshotsRequest{})
		return err
	})
	return r, err
}

func snapshotList() *cobra.Command {
	a := &admin{}
	var asJSON bool
	cmd := &cobra.Command{
		Use: "list", Short: "List the snapshots that there are, the oldest first",
		Long: `Lists the snapshots that there are, the oldest first, with the space that each costs: the bytes of files that were deleted or
overwritten after it and before the next. What older ones have, too, is free only once these have gone as well.`,
		Example: "  lcfs snapshot list\n  lcfs snapshot list --json", Args: exactly(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := patient(cmd.Context())
			defer cancel()
			r, err := a.snapshots(ctx)
			if places := daemon.Places(); !isRoot() && lcfs.KindOf(err) == lcfs.NotFound && len(places) > 0 {
				return &failure{what: "list the snapshots", why: "you reach no master", status: exitFailure,
					remedy: "'ls " + places[0] + "/.snapshots' has their names, and root can see what each costs"}
			}
			if err != nil {
				return fail("list the snapshots", err, "")
			}
			list := []snapshot{}
			for _, s := range r.Snapshots.Snapshots {
				list = append(list, snapshotOf(s))
			}
			if asJSON {
				return json.NewEncoder(cmd.OutOrStdout()).Encode(list)
			}
			return printSnapshots(cmd.OutOrStdout(), list, time.Now())
		},
	}
	snapshotFlags(cmd, a, &asJSON)
	return cmd
}

func printSnapshots(w io.Writer, list []snapshot, now time.Time) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "NAME\tAGE\tSPACE\t")
	for _, s := range list {
		stays := "stays until it is deleted"
		if s.Scheduled {
			stays = ""
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\n", plain(s.Name), age(now.Sub(s.Taken)), size(uint64(s.Bytes)), stays)
	}
	return t.Flush()
}

// age formats the age of a snapshot for people.
func age(d time.Duration) string {
	for _, u := range []struct {
		of   time.Duration
		name string
	}{{24 * time.Hour, "day"}, {time.Hour, "hour"}, {time.Minute, "minute"}} {
		if n := int(d / u.of); n == 1 {
			return "1 " + u.name
		} else if n > 1 {
			return fmt.Sprintf("%d %ss", n, u.name)
		}
	}
	return "now"
}

func snapshotDelete() *cobra.Command {
	a := &admin{}
	cmd := &cobra.Command{
		Use: "delete NAME…", Short: "Delete snapshots",
		Long: `Deletes snapshots, whether they were taken by themselves or not. The files of today stay as they are. What only these snapshots had
cannot be brought back. Run this on a master: no client may, so that whoever breaks into one cannot.`,
		Example: "  lcfs snapshot delete before-the-upgrade", Args: between(1, 500, "the NAME of a snapshot, or several"),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, done, err := a.local()
			if err != nil {
				return err
			}
			defer done()
			for _, name := range args {
				ctx, cancel := patient(cmd.Context())
				_, err := c.DeleteSnapshot(ctx, &wire.DeleteSnapshotRequest{Name: name})
				cancel()
				if err = wire.FromStatus(err); err != nil {
					return fail("delete a snapshot", err, snapshotRemedies[lcfs.KindOf(err)])
				}
			}
			return nil
		},
	}
	a.flags(cmd)
	return cmd
}

func snapshotSchedule() *cobra.Command {
	a := &admin{}
	var asJSON bool
	cmd := &cobra.Command{
		Use: "schedule [KEY=VALUE… | off]", Short: "Show or change how snapshots are taken by themselves",
		Long: `Shows how snapshots are taken by themselves, or changes it. hourly=24 daily=7 weekly=4 takes one every hour and keeps the last one of
each of the last 24 hours, 7 days and 4 weeks. With hourly=0 it takes one a day. dir is the name under which every directory
shows its past; mounts use a new one within a minute. With 'off' none is taken any more, and those that there are stay until
somebody deletes them or disks run full. Changes have to be made on a master.`,
		Example: "  lcfs snapshot schedule\n  lcfs snapshot schedule hourly=48 daily=30\n  lcfs snapshot schedule off",
		Args:    between(0, 4, "KEY=VALUE, or 'off'"),
		RunE: func(cmd *cobra.Command, args []string) error {
			values := map[string]string{}
			for _, arg := range args {
				key, value, ok := strings.Cut(arg, "=")
				if arg == "off" && len(args) == 1 {
					values = map[string]string{"hourly": "0", "daily": "0", "weekly": "0"}
				} else if !ok {
					return misused(cmd, "%q is not KEY=VALUE", arg)
				} else {
					values[key] = value
				}
			}
			ctx, cancel := patient(cmd.Context())
			defer cancel()
			if len(values) > 0 {
				c, done, err := a.local()
				if err != nil {
					return err
				}
				defer done()
				_, err = c.ScheduleSnapshots(ctx, &wire.ScheduleSnapshotsRequest{Values: values})
				if err = wire.FromStatus(err); err != nil {
					return fail("change the schedule", err, scheduleRemedies[lcfs.KindOf(err)])
				}
				return nil
			}
			r, err := a.snapshots(ctx)
			if err != nil {
				return fail("ask for the schedule", err, "")
			}
			s := r.Schedule
			if asJSON {
				return json.NewEncoder(cmd.OutOrStdout()).Encode(map[string]any{"hourly": json.Number(s["hourly"]),
					"daily": json.Number(s["daily"]), "weekly": json.Number(s["weekly"]), "dir": s["dir"]})
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "hourly=%s daily=%s weekly=%s dir=%s\n", s["hourly"], s["daily"],
				s["weekly"], plain(s["dir"]))
			return err
		},
	}
	snapshotFlags(cmd, a, &asJSON)
	return cmd
}

var scheduleRemedies = map[lcfs.Kind]string{
	lcfs.Invalid:     "see 'lcfs snapshot schedule --help'",
	lcfs.Unsupported: snapshotRemedies[lcfs.Unsupported],
}
