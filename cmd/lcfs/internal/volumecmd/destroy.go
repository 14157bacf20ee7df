package volumecmd

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
	"lcfs/pkg/wire"
)

func destroyCommand() *cobra.Command {
	o := &options{}
	cmd := &cobra.Command{
		Use: "destroy NAME", Short: "Delete a volume with all its files, also in snapshots",
		Long: `Ends the mounts of a volume, and deletes its files for good, also in all snapshots. The command asks for
the name again; without a terminal it needs --yes. It says which backups and offsite copies still have the volume, and
which members have keys for them.

If the command is interrupted, the masters go on. Run it again to wait for the end.`,
		Example: "  lcfs volume destroy hr\n  lcfs volume destroy ci --yes --json",
	}
	o.completeCommand(cmd, "destroy", o.destroyVolume)
	cli.DeclareYes(cmd)
	return cmd
}

func (o *options) destroyVolume(name string) error {
	v, s, err := o.fetchVolume(name)
	if errors.Is(err, errNoVolume) {
		return o.reportGoneVolume(name)
	}
	if err == nil && !v.Destroyed {
		err = o.confirmName(v)
	}
	if err != nil {
		return err
	}
	c, done, err := o.master.DialLocal()
	if err != nil {
		return err
	}
	defer done()
	stream, err := c.DestroyVolume(o.cmd.Context(), &wire.DestroyVolumeRequest{Number: uint32(v.Number)})
	if err != nil {
		return wire.FromStatus(err)
	}
	p, err := stream.Recv()
	if err != nil {
		return wire.FromStatus(err)
	}
	// This comes before the wait: afterwards no master knows the members.
	if left := findRemains(v, s, p); !o.asJSON {
		left.print(o.cmd.OutOrStdout())
	} else if err := cli.PrintJSON(o.cmd.OutOrStdout(), left); err != nil {
		return err
	}
	line := cli.NewProgressLine(o.cmd.ErrOrStderr())
	defer line.Clear()
	for !p.Done {
		line.Show("%s to delete", units.Count(uint64(p.FilesLeft), "file"))
		if p, err = stream.Recv(); err != nil {
			return lcfs.WithRemedy(errors.New(cli.Reason(wire.FromStatus(err))),
				"the masters go on deleting its files, and the same command waits for the end")
		}
	}
	return nil
}

// reportGoneVolume succeeds if the events show that a volume once had the name. Any of its events
// will do, because that of the destruction comes a moment late.
func (o *options) reportGoneVolume(name string) error {
	namesVolume := func(e *wire.Event) bool { return strings.HasPrefix(e.Kind, "volume-") && e.Object == name }
	for q := new(wire.EventsRequest); ; {
		page, err := target.CallOwnMaster(o.cmd.Context(), &o.master, wire.AdminClient.Events, q)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(page.Events, namesVolume) {
			break
		}
		if q.After = page.Next; q.After == 0 {
			return errNoVolume
		}
	}
	if o.asJSON {
		return cli.PrintJSON(o.cmd.OutOrStdout(), map[string]any{"name": name, "already": true})
	}
	cli.PrintSuccess(o.cmd, "The volume %s is destroyed already.", name)
	return nil
}

// confirmName has the user type the name of the volume again.
func (o *options) confirmName(v *status.Volume) error {
	if yes, _ := o.cmd.Flags().GetBool("yes"); yes {
		return nil
	}
	if !cli.CanAsk() {
		return lcfs.WithRemedy(errors.New("this deletes all its files for good, and there is no terminal to ask at"),
			"give --yes")
	}
	o.cmd.PrintErrf("The volume has %s, %s and %s. All its files go for good, also in snapshots.\nType its name to go on: ",
		v.DescribeUse(), units.Count(v.Members, "member"), units.Count(v.Mounts, "mount"))
	answer, err := cli.UntilInterrupted(o.cmd.Context(), func() (string, error) {
		return bufio.NewReader(os.Stdin).ReadString('\n')
	})
	if err != nil {
		o.cmd.PrintErrln()
	}
	if name, _ := lcfs.ParseVolumeName(answer); err != nil || name != v.Name {
		return lcfs.WithRemedy(errors.New("nothing has changed"), "type the volume's name, or give --yes")
	}
	return nil
}

// remains lists the places that have parts of a destroyed volume.
type remains struct {
	Name       string          `json:"name"`
	Created    time.Time       `json:"created"`
	EraseAfter float64         `json:"erase_after_s"`
	Away       []lcfs.ServerID `json:"absent_chunkservers"`
	// The masters know only their newest backups. All others since Created have the volume, too.
	Automatic *status.Backup `json:"automatic_backup,omitempty"`
	Manual    *status.Backup `json:"manual_backup,omitempty"`
	Offsite   []string       `json:"offsite"`
	Members   []member       `json:"members"`

	unused bool // the volume was never mounted
}

type member struct {
	Label string `json:"label"`
	Host  string `json:"host"` // of its last mount; "": none is known
}

func findRemains(v *status.Volume, s *status.Cluster, first *wire.DestroyVolumeProgress) *remains {
	ifLater := func(b *status.Backup) *status.Backup {
		if b == nil || b.Time.Before(v.Created) {
			return nil
		}
		return b
	}
	r := &remains{Name: v.Name, Created: v.Created, EraseAfter: time.Duration(first.EraseAfter).Seconds(),
		Automatic: ifLater(s.Backups.Automatic), Manual: ifLater(s.Backups.Manual),
		Away: []lcfs.ServerID{}, Offsite: []string{}, Members: []member{},
		unused: !v.Destroyed && v.Members+len(first.Members) == 0}
	for _, c := range s.Chunkservers {
		if c.State == status.Dead || c.State == status.Suspect {
			r.Away = append(r.Away, c.ID)
		}
	}
	for _, o := range s.Offsite {
		if o.LastRun.After(v.Created) { // a run that has failed leaves chunks, too
			r.Offsite = append(r.Offsite, o.Address)
		}
	}
	for _, m := range first.Members {
		r.Members = append(r.Members, member{m.Label, m.Host})
	}
	return r
}

func (r *remains) print(w io.Writer) {
	say := func(format string, args ...any) { fmt.Fprintln(w, cli.Escape(fmt.Sprintf(format, args...))) }
	date := func(t time.Time) string { return t.Local().Format(time.DateTime) }
	if r.unused {
		say("The volume %s is destroyed. It never had a key or a file.", r.Name)
		return
	}
	say("The volume %s is destroyed.", r.Name)
	say("The chunkservers erase its chunks %s (erase-after) and about a minute after this command ends.",
		units.Duration(time.Duration(r.EraseAfter)*time.Second))
	if len(r.Away) > 0 {
		say("These chunkservers are away, and do so when they are back: %s.", status.JoinIDs(r.Away))
	}
	say("Backups and offsite copies begun since %s keep it, encrypted, until they are deleted:", date(r.Created))
	if b := r.Automatic; b != nil {
		say("  its metadata: the automatic backups on each master, up to %s", date(b.Time))
	}
	if b := r.Manual; b != nil {
		say("  its metadata: the files of 'lcfs backup', up to %s on %s", date(b.Time), b.Master)
	}
	for _, address := range r.Offsite {
		say("  its files: the offsite copies in %s", address)
	}
	if r.Automatic == nil && r.Manual == nil && len(r.Offsite) == 0 {
		say("  the masters know of none that has ended")
	}
	say("Nobody can read such copies once these members, and former ones, have deleted their keys and recovery copies:")
	for _, m := range r.Members {
		say("  %s, on %s", cmp.Or(m.Label, "a key without a label"), cmp.Or(m.Host, "an unknown machine"))
	}
}
