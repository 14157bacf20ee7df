package destination

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/internal/offsite"
	"lcfs/internal/when"
	"lcfs/master"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
)

// FromUsage is the help of --from.
const FromUsage = "the offsite copy: its number, or the last one before a time such as yesterday, 3d or 2026-12-20; " +
	"empty: the newest"

// Choice is the copy that a command restores or mounts.
type Choice struct {
	Spec  Spec
	Copy  offsite.Copy
	Owner *keys.Identity // opens the copy; set by Open

	cmd   *cobra.Command
	arg   string // the destination as it was typed
	dest  offsite.Destination
	later []offsite.Copy
	state *offsite.State
}

// Choose finds the copy that the value of --from means.
func Choose(cmd *cobra.Command, arg, from string) (c *Choice, err error) {
	fits, err := parseFrom(from, time.Now())
	if err != nil {
		return nil, cli.RefuseValue(cmd, "from", lcfs.WithRemedy(err, "%s; or the number of a copy", lcfs.RemedyOf(err)))
	}
	c = &Choice{cmd: cmd, arg: arg}
	if c.Spec, err = Resolve(cmd.Context(), arg); err != nil {
		return nil, err
	}
	what := "find a copy in " + c.Spec.String()
	if c.dest, err = c.Spec.Open(); err != nil {
		return nil, cli.Fail(what, err, "")
	}
	all, err := offsite.ListCopies(cmd.Context(), c.dest)
	if err != nil {
		return nil, cli.Fail(what, err, "")
	}
	if len(all) == 0 {
		return nil, cli.Fail(what, errors.New("no run has finished a copy there"), "give another destination")
	}
	for i, found := range slices.Backward(all) {
		if found.IsLost() && fits(found) {
			cli.PrintWarning(c.cmd, "the destination has lost copy %d", found.Number)
		} else if fits(found) {
			c.Copy, c.later = found, all[i+1:]
			return c, c.explain(found.Err)
		}
	}
	return nil, cli.Fail(what, fmt.Errorf("no copy fits %q", from), c.adviseOther())
}

// parseFrom returns a test for the copies that --from admits. The name of a copy's file tells apart
// two copies with one number.
func parseFrom(from string, now time.Time) (fits func(offsite.Copy) bool, err error) {
	from = strings.TrimSpace(from)
	if slices.Contains([]string{"", "latest", "newest"}, strings.ToLower(from)) {
		return func(offsite.Copy) bool { return true }, nil
	}
	if n, err := strconv.ParseUint(from, 10, 64); err == nil {
		return func(c offsite.Copy) bool { return c.Number == n }, nil
	}
	if path.Dir(from) == "copies" {
		return func(c offsite.Copy) bool { return path.Base(c.Name) == path.Base(from) }, nil
	}
	at, err := when.ParseMoment(from, now)
	if strings.Count(from, ":") == 1 { // a time as lists print it includes its minute
		at = at.Add(time.Minute - 1)
	}
	return func(c offsite.Copy) bool { return !c.Time.After(at) }, err
}

// String names the copy, with its date.
func (c *Choice) String() string {
	return fmt.Sprintf("copy %d of %s", c.Copy.Number, c.Copy.Time.Local().Format("2006-01-02 15:04 MST"))
}

func (c *Choice) adviseOther() string {
	return "choose another copy with --from NUMBER; " + cli.QuoteCommand("lcfs offsite list", c.arg) + " shows them"
}

func (c *Choice) warnOfDoubts() {
	if n := c.Copy.MissingChunks; n > 0 {
		cli.PrintWarning(c.cmd, "%s is incomplete: it lacks %s, so some files cannot be read; you can %s", c,
			units.Count(int(n), "chunk"), c.adviseOther())
	}
	if n := c.Copy.BadObjects; n > 0 && n <= c.Copy.Objects {
		cli.PrintWarning(c.cmd, "%s is damaged in %s, so some files cannot be read; you can %s", c, units.Count(n, "object"),
			c.adviseOther())
	}
	if c.Copy.Deleted {
		cli.PrintWarning(c.cmd, "%s has expired, or an intruder has deleted it; only the bucket's earlier versions have it, "+
			"and those may expire soon", c)
	}
}

// explain blames the copy for an error that another copy may not have.
func (c *Choice) explain(err error) error {
	switch lcfs.KindOf(err) {
	case lcfs.Corrupt, lcfs.NotFound, lcfs.Unauthenticated:
		return c.refuse("it is damaged or forged: "+cli.Reason(err), c.adviseOther())
	case lcfs.VersionMismatch:
		return c.refuse(cli.Reason(err), "install a newer lcfs, or "+c.adviseOther())
	}
	return err
}

func (c *Choice) refuse(why, remedy string) error {
	return &cli.Failure{What: "read " + c.String(), Why: why, Remedy: remedy, Status: cli.ExitFailure}
}

// Open opens the copy with the key that made its volume, and warns if the copy is doubtful. After a
// success the caller calls Close.
func (c *Choice) Open(candidates []*keys.Identity) (err error) {
	i := slices.IndexFunc(candidates, func(k *keys.Identity) bool { return k.HasRoot() && k.Volume == c.Copy.Volume })
	if i < 0 {
		return c.refuse(fmt.Sprintf("only the key that made the volume %.12s opens it", c.Copy.Volume),
			"give --key with the recovery copy of that key; if the volume is not yours, "+c.adviseOther())
	}
	c.Owner = candidates[i]
	c.state, err = offsite.OpenCopy(c.cmd.Context(), c.dest, c.Copy, c.Owner)
	if err != nil {
		return cli.Fail("read "+c.String(), c.explain(err), "")
	}
	if c.Copy = c.state.Copy; c.Copy.Volume != c.Owner.Volume { // the listing was not verified
		c.Close()
		return c.refuse("it belongs to another volume", c.adviseOther())
	}
	c.warnOfDoubts()
	return nil
}

// Close releases the open copy.
func (c *Choice) Close() { c.state.Close() }

// FindNewestKeyring returns the newest keyring of this copy, of the later ones, and among those
// that this machine has seen, which may be nil. A seen keyring of another generation does not
// count: a trial has made it, and it may lack later removals.
func (c *Choice) FindNewestKeyring(seen []*keys.Keyring) (*keys.Keyring, error) {
	newest := c.state.Keyring
	follows := func(k *keys.Keyring) bool {
		return k.VID() == newest.VID() && k.Generation() == newest.Generation() && k.Serial() > newest.Serial()
	}
	for _, later := range c.later { // not only the last one, which an intruder may have written
		s, err := offsite.OpenCopy(c.cmd.Context(), c.dest, later, c.Owner)
		if lcfs.KindOf(err) == lcfs.Unavailable || cli.IsInterrupted(err) {
			return nil, cli.Fail(fmt.Sprint("read the keyring of copy ", later.Number), err, "")
		} else if err != nil {
			cli.PrintWarning(c.cmd, "the keyring of copy %d cannot be read (%s), so removed members may be back; check 'lcfs key list', "+
				"or try again if the server may recover",
				later.Number, cli.Reason(err))
			continue
		}
		if k := s.Keyring; k.VID() == newest.VID() && k.Generation() > newest.Generation() || follows(k) {
			newest = k
		}
		s.Close()
	}
	for _, k := range seen {
		if k != nil && follows(k) {
			newest = k
		}
	}
	return newest, nil
}

// Restore calls master.RestoreCopy with the open copy's rows and key, and shows the progress.
func (c *Choice) Restore(config master.Config, how master.OffsiteCopy) error {
	var progress offsite.Progress
	how.MastersKey = c.state.MastersKey
	how.WriteRows = func(ctx context.Context, w io.Writer) error { return c.state.WriteRows(ctx, w, &progress) }
	began := time.Now()
	defer cli.ShowProgress(c.cmd.Context(), c.cmd.ErrOrStderr(), func() string {
		_, done, all := progress.Read()
		return fmt.Sprintf("reading the metadata: %s of %s%s", cli.Size(done), cli.Size(all),
			cli.DescribeTimeLeft(time.Since(began), done, all))
	})()
	return c.explain(master.RestoreCopy(c.cmd.Context(), config, c.Owner, how))
}
