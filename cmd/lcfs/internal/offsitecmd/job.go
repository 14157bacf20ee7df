package offsitecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/destination"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/internal/offsite"
	"lcfs/internal/retention"
	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// options has the flags that add, remove and run share.
type options struct {
	cmd           *cobra.Command
	master        target.Master
	chooseCluster func(*cobra.Command, []string) error
	asJSON        bool

	claim offsite.Claim
	limit destination.Rate
	lock  destination.Period
}

func (o *options) declareFlags(cmd *cobra.Command) {
	o.master.DeclareFlags(cmd)
	o.cmd, o.chooseCluster, cmd.PreRunE = cmd, cmd.PreRunE, nil // a saved destination knows its cluster
	cmd.Flags().BoolVar(&o.asJSON, "json", false, "print JSON")
}

func (o *options) declareWritingFlags(cmd *cobra.Command) {
	o.declareFlags(cmd)
	f := cmd.Flags()
	f.Var(&o.limit, "limit", "send at most so many bytes per second, such as 20M")
	f.Var(&o.lock, "lock", "protect each copy by the bucket's object lock for at least this time, such as 30d")
	f.Var(ruleFlag{&o.claim.Keep}, "keep", "the copies that stay from now on, by last, hourly, daily, weekly and monthly; "+
		"a new destination has "+offsite.DefaultKeep.String())
	f.BoolVar(&o.claim.TakeOver, "take-over", false, "lock out the cluster from which this one was restored")
}

type ruleFlag struct{ *retention.Rule }

func (ruleFlag) Type() string { return "RULE" }

func (f ruleFlag) Set(text string) (err error) {
	*f.Rule, err = retention.Parse(text)
	return err
}

// job is a destination, with a connection to the master of its cluster.
type job struct {
	destination.Saved
	master *target.Master
	admin  wire.AdminClient
	close  func()
	// wasOnMastersDisk is what open has found. A later look could hang, as nothing watches it.
	wasOnMastersDisk bool
}

// connect lets the flags override the saved settings, and connects to the master. Kind NotFound if
// that master does not run.
func (o *options) connect(s destination.Saved) (j *job, err error) {
	j = &job{Saved: s, master: target.MasterIn(o.cmd, s.DataDir)}
	if o.cmd.Flags().Changed("limit") {
		j.Limit = o.limit
	}
	if o.cmd.Flags().Changed("lock") {
		j.Lock = o.lock
	}
	if s.DataDir == "" || settings.OnCommandLine(o.cmd, "data-dir") || o.master.Mount != "" {
		if err := o.chooseCluster(o.cmd, nil); err != nil {
			return nil, err
		}
		j.master, j.DataDir = &o.master, o.master.DataDir()
	}
	j.admin, j.close, err = j.master.DialLocal()
	return j, err
}

// record tells the masters about the destination, also after Ctrl-C.
func (j *job) record(ctx context.Context, q *wire.RecordOffsiteRequest) (*wire.RecordOffsiteReply, error) {
	ctx, cancel := cli.WithPatience(context.WithoutCancel(ctx))
	defer cancel()
	q.Address = j.Address
	r, err := j.admin.RecordOffsite(ctx, q)
	return r, wire.FromStatus(err)
}

// listMarks returns what the masters know of the disks at an address.
func listMarks(known *wire.RecordOffsiteReply) (marks []offsite.Mark) {
	for _, d := range known.GetDisks() {
		marks = append(marks, offsite.Mark{ID: d.Ledger, Number: d.Number, HasRot: d.HasRot})
	}
	return marks
}

// recordLosses is record for a request with losses. Only disks take turns at one address, and only
// they may be empty because they are absent.
func (j *job) recordLosses(ctx context.Context, q *wire.RecordOffsiteRequest) error {
	found := cmp.Or(q.Check, q.Outcome.GetLosses())
	if j.IsDirectory() {
		found.IsEmpty = false
	} else {
		found.Ledger, found.EarlierLedger = 0, 0
	}
	_, err := j.record(ctx, q)
	return err
}

// open opens the destination for writing. With create, it makes a missing directory.
func (j *job) open(ctx context.Context, create bool) (offsite.Destination, error) {
	if err := j.CompleteCredentials(ctx); err != nil {
		return nil, err
	}
	if j.IsDirectory() {
		var isOnMastersDisk bool
		err := offsite.WatchDirectory(ctx, j.Address, func(ctx context.Context) error {
			err := j.prepareDirectory(ctx, create)
			isOnMastersDisk = j.isOnMastersDisk()
			return err
		})
		if err != nil {
			return nil, err
		}
		j.wasOnMastersDisk = isOnMastersDisk
	}
	return j.OpenLimited(int64(j.Limit))
}

func (j *job) prepareDirectory(ctx context.Context, create bool) error {
	if j.Lock > 0 {
		return lcfs.WithRemedy(errors.New("a directory has no object lock"), "leave out --lock, or choose a bucket")
	}
	place := j.Address
	_, err := os.Lstat(place)
	missing := errors.Is(err, fs.ErrNotExist)
	if missing {
		place = filepath.Dir(place)
	}
	if point := j.master.OwnMountAround(ctx, place); point != "" {
		return lcfs.WithRemedy(fmt.Errorf("%s is the volume of this cluster, so the copies would be lost with it", point),
			"choose a bucket, or another disk")
	}
	if !missing || !create {
		return nil
	}
	if err := os.Mkdir(j.Address, 0o755); errors.Is(err, fs.ErrNotExist) {
		return lcfs.WithRemedy(fmt.Errorf("there is no directory %s", place),
			"mount its disk or create it; the address of a bucket begins with s3://")
	} else if err != nil {
		return err
	}
	_ = disk.SyncDir(place) // some network filesystems cannot, and a failing disk shows at the next write
	return nil
}

// warnOfSameDisk warns of a directory on the master's filesystem: it may be a bare mount point.
func (o *options) warnOfSameDisk(j *job) {
	if j.wasOnMastersDisk {
		cli.PrintWarning(o.cmd, "%s is on the same disk as the master; if another disk belongs there, mount it", j.Address)
	}
}

// isOnMastersDisk may hang, so call it within offsite.WatchDirectory.
func (j *job) isOnMastersDisk() bool {
	var here, there syscall.Stat_t
	return syscall.Stat(j.DataDir, &here) == nil && syscall.Stat(j.Address, &there) == nil && here.Dev == there.Dev
}

// findDestinations returns the destination in args, or else all saved ones. With an error, it still
// returns those that it can read.
func findDestinations(cmd *cobra.Command, args []string) ([]destination.Saved, error) {
	if len(args) == 1 {
		s, err := destination.Find(args[0])
		if err != nil {
			return nil, err
		}
		return []destination.Saved{s}, nil
	}
	all, err := destination.ListSaved()
	if len(all) > 0 || err != nil {
		return all, err
	}
	remedy := "name a DEST, or save one with 'lcfs offsite add DEST'"
	if !cli.IsRoot() && settings.HasServices() {
		remedy = "name a DEST, or run the command with sudo"
	}
	return nil, cli.Fail(cli.NameOf(cmd), errors.New("no destination is saved in "+destination.Dir()), remedy)
}

// forEachDestination calls f for the result of findDestinations, and goes on after an error. It
// prints each error, and returns only the exit status of the first.
func forEachDestination(cmd *cobra.Command, args []string, f func(context.Context, destination.Saved) error) error {
	all, err := findDestinations(cmd, args)
	if len(all) == 0 {
		return err
	}
	status := cli.Report(cmd.ErrOrStderr(), err)
	for _, s := range all {
		if status = cmp.Or(status, cli.Report(cmd.ErrOrStderr(), f(cmd.Context(), s))); cmd.Context().Err() != nil {
			break
		}
	}
	if status != 0 {
		return &cli.Failure{Status: status}
	}
	return nil
}
