package offsitecmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/destination"
	"lcfs/internal/offsite"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
	"lcfs/pkg/wire"
)

type checkJSON struct {
	Address       string     `json:"address"`
	Intact        bool       `json:"intact"`
	Copies        []copyJSON `json:"copies"`
	Objects       uint64     `json:"objects"`
	ReadBytes     uint64     `json:"read_bytes"`
	BadObjects    uint64     `json:"bad_objects"`
	HiddenObjects uint64     `json:"hidden_objects"`
	Examples      []string   `json:"examples"`

	hasBadMarker, hasGoneBack, isAccepted bool
}

func checkCommand() *cobra.Command {
	var all bool
	o := &options{}
	cmd := &cobra.Command{
		Use: "check [DEST]", Short: "Check the copies in a destination, without a key",
		Long: `Checks that DEST, or each saved destination, has all its copies, and every object of them. Verifies the metadata of the
newest copy, each object with a new time, and a random sample of under 100 MB. The sample finds damage in 1 % of the data with a
certainty of 99.9 %. This needs no cluster and no key, and changes nothing in DEST. On a master, damage goes into the status.

Exit status 4: a file is missing or damaged. Exit status 3: there is no copy, or the newest one is incomplete.`,
		Example: "  lcfs offsite check s3://s3.example.com/bucket/team\n  lcfs offsite check /media/usb/lcfs --all",
		Args:    cli.ArgsBetween(0, 1, "at most one DEST"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return forEachDestination(cmd, args, func(ctx context.Context, s destination.Saved) error {
				found, err := o.checkDestination(ctx, s, all)
				if err != nil {
					return cli.Fail("check "+s.Address, err, "")
				}
				if o.asJSON {
					return cmp.Or(cli.PrintJSON(cmd.OutOrStdout(), found), found.explainFindings())
				}
				if err = cmp.Or(printCopies(cmd.OutOrStdout(), s, found.Copies), found.explainFindings()); err == nil {
					cli.PrintSuccess(cmd, "The check found no damage: it looked for %s, and verified %s.",
						units.Count(found.Objects, "object"), cli.Size(found.ReadBytes))
				}
				return err
			})
		},
	}
	cmd.Flags().BoolVar(&all, "all", false, "read and verify every byte")
	o.declareFlags(cmd)
	return cmd
}

func (o *options) checkDestination(ctx context.Context, s destination.Saved, all bool) (*checkJSON, error) {
	d, err := openForReading(ctx, s.Spec)
	if err != nil {
		return nil, err
	}
	j, known := o.askMaster(ctx, s) // first, as a run may add a copy meanwhile
	progress, end := showSteps(o.cmd)
	r, err := offsite.Check(ctx, d, all, progress)
	end()
	hasGoneBack := j != nil && err == nil && r.Mark.IsBehind(listMarks(known))
	losses := &wire.OffsiteLosses{Files: r.NewLosses, HasRot: r.HasRot, Ledger: r.Mark.ID,
		IsEmpty: lcfs.KindOf(err) == lcfs.NotFound && r.Mark.Number == 0 && !s.IsDirectory()}
	if hasGoneBack {
		losses.Files++
	}
	if j != nil {
		defer j.close()
		if losses.Files > 0 || losses.IsEmpty {
			o.reportLosses(ctx, j, losses)
		}
	}
	found := &checkJSON{Address: s.Address, Intact: r.IsIntact() && !hasGoneBack,
		Copies:  make([]copyJSON, len(r.Copies)),
		Objects: r.Objects, ReadBytes: r.ReadBytes, BadObjects: r.BadObjects, HiddenObjects: r.HiddenObjects,
		Examples: append([]string{}, r.Examples...), hasBadMarker: r.HasBadMarker, hasGoneBack: hasGoneBack,
		isAccepted: r.NewLosses == 0}
	for i, c := range r.Copies {
		found.Copies[i] = describeCopy(c)
	}
	return found, err
}

// askMaster returns nil unless a master runs on this machine, and knows the destination. A check
// must work while the cluster is down, so it waits only briefly.
func (o *options) askMaster(ctx context.Context, s destination.Saved) (*job, *wire.RecordOffsiteReply) {
	j, err := o.connect(s)
	if err != nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	known, err := j.admin.RecordOffsite(ctx, &wire.RecordOffsiteRequest{Address: j.Address})
	if err == nil && !known.Known {
		j.close()
		return nil, nil
	}
	return j, known
}

func (o *options) reportLosses(ctx context.Context, j *job, losses *wire.OffsiteLosses) {
	if err := j.recordLosses(ctx, &wire.RecordOffsiteRequest{Check: losses}); err != nil {
		cli.PrintWarning(o.cmd, "the status does not show this damage: %s", cli.Reason(err))
	}
}

// explainFindings returns the worst finding as an error, or nil.
func (c *checkJSON) explainFindings() error {
	f := &cli.Failure{What: "check " + c.Address, Status: cli.ExitDamaged,
		Remedy: cli.QuoteCommand("lcfs offsite run --check-all", c.Address) + " on a master makes a whole copy"}
	switch {
	case c.HiddenObjects > 0:
		f.Why = fmt.Sprintf("another program has deleted or overwritten %s, and the copies last only as long as "+
			"the bucket's earlier versions", units.Count(c.HiddenObjects+c.BadObjects, "file"))
		f.Remedy = "replace the credentials, and begin a new folder with 'lcfs offsite add'"
	case c.hasBadMarker:
		f.Why = "the file lcfs-offsite is missing or damaged, so no run can write here"
		f.Remedy = cli.QuoteCommand("lcfs offsite run", c.Address) + " on a master says how to write it again"
	case c.hasGoneBack:
		f.Why = "the destination has gone back to an earlier state, and lacks the newest copy that the masters know"
		f.Remedy = "find the cause; " + cli.QuoteCommand("lcfs offsite run", c.Address) + " makes a new copy"
	case c.BadObjects > 0:
		f.Why = fmt.Sprintf("the destination has lost or changed %s, such as %s",
			units.Count(c.BadObjects, "object"), c.Examples[0])
		if c.isAccepted {
			f.Remedy = "--accept-losses has accepted that, and the damaged copies stay until they expire or you delete them"
		}
	case slices.ContainsFunc(c.Copies, func(k copyJSON) bool { return k.Error != "" && !k.Deleted }):
		f.Why = "the file of a copy cannot be read"
		f.Remedy = "unless a newer lcfs wrote it, remove that file and its spare from the destination, and make a new copy"
	case !c.Intact:
		f.Why = "a copy that the rule keeps is lost or damaged"
		f.Remedy = "find the cause; " + cli.QuoteCommand("lcfs offsite run --accept-losses", c.Address) + " forgets a lost copy"
	case len(c.Copies) == 0:
		f.Why, f.Status = "no run has finished a copy", cli.ExitDegraded
		f.Remedy = cli.QuoteCommand("lcfs offsite run", c.Address) + " on a master makes one"
	case c.Copies[len(c.Copies)-1].MissingChunks > 0:
		f.Why, f.Remedy, f.Status = "the newest copy is incomplete", aboutIncomplete, cli.ExitDegraded
	default:
		return nil
	}
	return f
}
