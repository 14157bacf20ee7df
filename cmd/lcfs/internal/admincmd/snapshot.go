package admincmd

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
	"lcfs/pkg/wire"
)

func snapshotCommand() *cobra.Command {
	cmd := cli.NewGroup("snapshot", "Take, list, compare and delete snapshots of the volume")
	cmd.Long = `A snapshot is the read-only state of the whole volume at one moment. In every directory,
.snapshots/NAME shows that directory as it was, to read and to copy from. By default the masters take a snapshot every
hour, and delete old ones. They also keep a recent snapshot of each of the last 60 minutes with changes. A snapshot
that you take stays until you delete it.`
	cmd.AddCommand(snapshotCreateCommand(), snapshotListCommand(), snapshotDiffCommand(), snapshotDeleteCommand(),
		snapshotScheduleCommand())
	return cmd
}

func snapshotCreateCommand() *cobra.Command {
	a := &target.Master{}
	var asJSON bool
	cmd := &cobra.Command{
		Use: "create [NAME]", Short: "Take a snapshot that stays until it is deleted",
		Long: `Takes a snapshot of the whole volume and prints its name, which is the time unless you give NAME. All
mounts are first asked to flush the data that programs have written; the command lists the mounts that do not answer
within a few seconds. Programs keep running meanwhile. The snapshot stays until you delete it. Until then, data that
is deleted or overwritten keeps using space. On a master, the snapshot includes all volumes; on a client, or with
--volume, only that volume. A client needs a key that may write, and must have mounted with it.`,
		Example: "  lcfs snapshot create\n  lcfs snapshot create before-the-upgrade", Args: cli.ArgsBetween(0, 1, "one NAME, or none"),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := cli.WithPatience(cmd.Context())
			defer cancel()
			q := &wire.TakeSnapshotRequest{}
			if len(args) > 0 {
				if q.Name = args[0]; !utf8.ValidString(q.Name) {
					return cli.UsageError(cmd, "%q is no text in UTF-8", q.Name)
				}
			}
			var r *wire.TakeSnapshotReply
			err := a.CallPreferringOwnMaster(ctx, func(ctx context.Context, c wire.AdminClient) (err error) {
				r, err = c.TakeSnapshot(ctx, q)
				return err
			})
			if lcfs.KindOf(err) == lcfs.Invalid && strings.Contains(q.Name, "/") {
				return cli.Fail("take a snapshot", err, "give a NAME, not a path: a snapshot has the whole volume")
			} else if err != nil {
				return cli.Fail("take a snapshot", err, snapshotRemedies[lcfs.KindOf(err)])
			}
			if asJSON {
				return json.NewEncoder(cmd.OutOrStdout()).Encode(struct {
					snapshot
					Without []string `json:"without"`
				}{snapshotOf(r.Snapshot), append([]string{}, r.Without...)})
			}
			for _, mount := range r.Without {
				fmt.Fprintf(cmd.ErrOrStderr(), "%s has not answered: its pending changes are not in the snapshot\n",
					cli.Escape(mount))
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), r.Snapshot.Name)
			return err
		},
	}
	declareClientFlags(cmd, a, &asJSON)
	return cmd
}

var snapshotRemedies = map[lcfs.Kind]string{
	lcfs.Exist:    "choose another name, or none to get the time",
	lcfs.Invalid:  "choose another name",
	lcfs.Limit:    "delete some with 'lcfs snapshot delete'",
	lcfs.NotFound: "'lcfs snapshot list' shows the snapshots",
}

// snapshot is the JSON form of a snapshot.
type snapshot struct {
	Name      string    `json:"name"`
	Taken     time.Time `json:"taken"`
	Scheduled bool      `json:"scheduled"` // the schedule takes and deletes it
	Bytes     int64     `json:"bytes"`     // deleted or overwritten between this snapshot and the next

	Protected bool      `json:"protected,omitempty"` // the setting protect covers it
	Recent    bool      `json:"recent,omitempty"`
	Expires   time.Time `json:"expires,omitzero"` // of the snapshot of a clean-up
}

func snapshotOf(s *wire.Snapshot) snapshot {
	listed := snapshot{Name: s.Name, Taken: time.Unix(0, s.Taken), Scheduled: s.Scheduled, Bytes: s.Bytes,
		Protected: s.Protected}
	if s.Expires != 0 {
		listed.Expires = time.Unix(0, s.Expires)
	}
	return listed
}

// fetchSnapshots asks a master for the list of snapshots and their schedule.
func fetchSnapshots(ctx context.Context, a *target.Master) (r *wire.ListSnapshotsReply, err error) {
	err = a.CallPreferringOwnMaster(ctx, func(ctx context.Context, c wire.AdminClient) (err error) {
		r, err = c.ListSnapshots(ctx, &wire.ListSnapshotsRequest{})
		return err
	})
	return r, err
}

func snapshotListCommand() *cobra.Command {
	a := &target.Master{}
	var asJSON, all bool
	cmd := &cobra.Command{
		Use: "list", Short: "List the snapshots, the oldest first",
		Long: `Lists the snapshots, the oldest first, with the space that each one costs: the bytes of files that
were deleted or overwritten between that snapshot and the next. Bytes that older snapshots also hold are freed only
when those snapshots are deleted, too. The table goes on with the snapshots of clean-ups, the temporary ones, from which
the CSI driver copies, and on a master those that members of further volumes have taken, as VOLUME/NAME. The recent
snapshots share its last line; --all gives each its own. --json omits all these, unless you add --all.`,
		Example: "  lcfs snapshot list\n  lcfs snapshot list --json", Args: cli.ExactArgs(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := cli.WithPatience(cmd.Context())
			defer cancel()
			r, err := fetchSnapshots(ctx, a)
			if places := daemon.Places(); !cli.IsRoot() && lcfs.KindOf(err) == lcfs.NotFound && len(places) > 0 {
				return &cli.Failure{What: "list the snapshots", Why: "this user can reach no master", Status: cli.ExitFailure,
					Remedy: cli.QuoteCommand("ls", places[0]+"/.snapshots") + " has their names, and root can see what each costs"}
			}
			if err != nil {
				return cli.Fail("list the snapshots", err, "")
			}
			shown, list := r.Snapshots.Snapshots, []snapshot{}
			if all || !asJSON { // scripts take the last in JSON for the newest
				shown = slices.Concat(shown, r.Snapshots.CleanUps, r.Snapshots.Temporary, r.Snapshots.Further)
			}
			for _, s := range shown {
				list = append(list, snapshotOf(s))
			}
			recent := listRecent(r.Snapshots.Recent)
			if all {
				list = append(list, recent...)
			} else if !asJSON && len(recent) > 0 {
				list = append(list, sumRecent(recent))
			}
			if asJSON {
				return json.NewEncoder(cmd.OutOrStdout()).Encode(list)
			}
			if len(list) == 0 {
				defer cmd.PrintErrln("There is no snapshot yet; 'lcfs snapshot create' takes one now.")
			}
			return printSnapshots(cmd.OutOrStdout(), list, time.Now())
		},
	}
	declareClientFlags(cmd, a, &asJSON)
	cmd.Flags().BoolVar(&all, "all", false, "list each recent snapshot; with --json, list all kinds of snapshots")
	return cmd
}

// listRecent leaves out the expired snapshots, and gives their bytes to the oldest other one.
func listRecent(all []*wire.Snapshot) (list []snapshot) {
	var bytes int64
	for _, s := range all {
		bytes += s.Bytes
		if !s.Expired {
			list = append(list, snapshot{Name: s.Name, Taken: time.Unix(0, s.Taken), Bytes: bytes, Recent: true})
			bytes = 0
		}
	}
	return list
}

// sumRecent returns one line for the recent snapshots, with the age of the oldest.
func sumRecent(recent []snapshot) snapshot {
	sum := snapshot{Name: fmt.Sprintf("(%d recent)", len(recent)), Taken: recent[0].Taken, Recent: true}
	for _, s := range recent {
		sum.Bytes += s.Bytes
	}
	return sum
}

func printSnapshots(w io.Writer, list []snapshot, now time.Time) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "NAME\tAGE\tSPACE\t")
	for _, s := range list {
		stays := "stays until it is deleted"
		switch {
		case s.Protected:
			stays = "protected"
		case s.Recent:
			stays = "one for each minute with changes"
		case !s.Expires.IsZero():
			stays = "expires " + s.Expires.Format("2006-01-02 15:04")
		case s.Scheduled:
			stays = ""
		case strings.HasPrefix(path.Base(s.Name), "-"):
			stays = "temporary: goes by itself"
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\n", cli.Escape(s.Name), describeSnapshotAge(now.Sub(s.Taken)),
			cli.Size(uint64(s.Bytes)), stays)
	}
	return t.Flush()
}

// describeSnapshotAge formats the age of a snapshot for people.
func describeSnapshotAge(d time.Duration) string {
	for _, u := range []struct {
		of   time.Duration
		name string
	}{{24 * time.Hour, "day"}, {time.Hour, "hour"}, {time.Minute, "minute"}} {
		if n := int(d / u.of); n > 0 {
			return units.Count(n, u.name)
		}
	}
	return "now"
}

func snapshotDeleteCommand() *cobra.Command {
	a := &target.Master{}
	var volume string
	cmd := &cobra.Command{
		Use: "delete NAME…", Short: "Delete snapshots",
		Long: `Deletes snapshots, scheduled or not. The present files stay as they are. Data that only these
snapshots held cannot be brought back. Run this on a master: clients may not delete snapshots, so an intruder on a
client cannot either. A snapshot that a member of a further volume has taken is named VOLUME/NAME.

The recent snapshots may hold the same data. To purge a deleted secret, also run 'lcfs snapshot schedule recent=0',
which deletes them all at once.`,
		Example: "  lcfs snapshot delete before-the-upgrade\n  lcfs snapshot delete hr/monday\n" +
			"  lcfs snapshot delete --all-of hr",
		Args: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("all-of") {
				return cli.ExactArgs(0, "no NAME beside --all-of")(cmd, args)
			}
			return cli.ArgsBetween(1, 500, "the NAME of a snapshot, or several")(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			c, done, err := a.DialLocal()
			if err != nil {
				return err
			}
			defer done()
			all := len(args) == 0
			if all {
				if args, err = listSnapshotsOf(cmd.Context(), c, volume); err != nil {
					return cli.Fail("delete the snapshots of a volume", err, "")
				}
			}
			if err := confirmDeletion(cmd, a, args); err != nil {
				return err
			}
			for _, name := range args {
				ctx, cancel := cli.WithPatience(cmd.Context())
				_, err := c.DeleteSnapshot(ctx, &wire.DeleteSnapshotRequest{Name: name})
				cancel()
				// a temporary snapshot may have gone since it was listed
				if err = wire.FromStatus(err); err != nil && (!all || lcfs.KindOf(err) != lcfs.NotFound) {
					remedy := ""
					if lcfs.KindOf(err) == lcfs.NotFound {
						_, remedy = findUnknownSnapshot(cmd.Context(), a, name)
					}
					return cli.Fail("delete a snapshot", err, cmp.Or(remedy, snapshotRemedies[lcfs.KindOf(err)]))
				}
			}
			cli.PrintSuccess(cmd, "Deleted %s: %s.", units.Count(len(args), "snapshot"), strings.Join(args, ", "))
			adviseOfRecent(cmd, c)
			return nil
		},
	}
	a.DeclareFlags(cmd)
	cmd.Flags().StringVar(&volume, "all-of", "", "delete all snapshots that the members of this further `VOLUME` have taken")
	cli.DeclareYes(cmd)
	return cmd
}

// adviseOfRecent says that deleted data may live on in the recent snapshots.
func adviseOfRecent(cmd *cobra.Command, c wire.AdminClient) {
	r, _ := previewRetention(cmd, c, nil) // the deletion has succeeded anyway
	if len(r.GetSnapshots().GetRecent()) > 0 {
		cmd.PrintErrln("The recent snapshots may still hold deleted data. To purge it, run " +
			"'lcfs snapshot schedule recent=0', and then the same with recent=" + r.Schedule["recent"] + ".")
	}
}

// listSnapshotsOf returns the names of the snapshots that the members of a further volume have
// taken, or an error if there is none.
func listSnapshotsOf(ctx context.Context, c wire.AdminClient, volume string) (names []string, err error) {
	if volume, err = lcfs.ParseVolumeName(volume); err != nil {
		return nil, err
	}
	ctx, cancel := cli.WithPatience(ctx)
	defer cancel()
	r, err := c.ListSnapshots(ctx, &wire.ListSnapshotsRequest{})
	if err != nil {
		return nil, wire.FromStatus(err)
	}
	for _, s := range r.GetSnapshots().GetFurther() {
		if strings.HasPrefix(s.Name, volume+"/") {
			names = append(names, s.Name)
		}
	}
	if len(names) == 0 {
		err = lcfs.WithRemedy(fmt.Errorf("no snapshot is named %s/NAME", volume), "%s", snapshotRemedies[lcfs.NotFound])
	}
	return names, err
}

// confirmDeletion asks before snapshots are deleted, once it knows that all of them exist.
func confirmDeletion(cmd *cobra.Command, a *target.Master, names []string) error {
	if !cli.WillAsk(cmd) {
		return nil
	}
	if name, remedy := findUnknownSnapshot(cmd.Context(), a, names...); name != "" {
		return cli.Fail("delete a snapshot", fmt.Errorf("there is no snapshot %q", name), remedy)
	}
	return cli.ConfirmRisk(cmd, "Data that is only in "+strings.Join(cli.QuoteAll(names), ", ")+" will be lost for good.")
}

// findUnknownSnapshot returns the first of the names that no snapshot has, and the names to use
// instead. Both are empty if all exist, or if no master answers.
func findUnknownSnapshot(ctx context.Context, a *target.Master, names ...string) (unknown, remedy string) {
	all, err := a.ListSnapshotNames(ctx)
	for _, name := range names {
		if err == nil && !slices.Contains(all, name) {
			return name, cli.SuggestName(name, all)
		}
	}
	return "", ""
}
