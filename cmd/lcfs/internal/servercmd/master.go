package servercmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/process"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/master"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

func masterCommand() *cobra.Command {
	c := master.Default()
	var first, ifNew bool
	var join, id string
	hand := ownerChange{used: master.Exists}
	cmd := &cobra.Command{
		Use:   "master",
		Short: "Run a master: names, placement and consensus",
		Long: `Runs a master in the foreground, logging to stderr, until it is told to stop. Start the first master
of a cluster with --init, and further masters with --join and a token of role master. Later starts need neither.

If a master has lost its data, never use --init: that makes another, empty cluster. If other masters run, remove the
lost master there with 'lcfs server remove', and let it join again under another name. If it was the only master, 'lcfs
restore' recreates it from a backup.`,
		Example: `  lcfs master --init --data-dir /var/lib/lcfs/master
  lcfs master --join - --id master-2 --data-dir /var/lib/lcfs/master`,
		Args: cli.ExactArgs(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx := cmd.Context()
			c.Log = process.NewLog(cmd)
			process.LiftLimits(os.Stderr)
			if err := process.CheckFileSizeLimit("run master"); err != nil {
				return err
			}
			var err error
			if c.Fault, err = process.ReadFaults(); err != nil {
				return err
			}
			if first && join != "" {
				return cli.UsageError(cmd, "--init makes a new cluster, --join takes part in another: use one of them")
			}
			if err := settings.MakeAbsolute(&c.Dir); err != nil {
				return err
			}
			c.ID = lcfs.ServerID(id)
			if ifNew && master.Exists(c.Dir) {
				first, join = false, ""
			}
			begun := first || join != ""
			if err := hand.createParentDirs(begun, c.Dir); err != nil {
				return err
			}
			if begun {
				if err := createMasterData(ctx, &c, join); err != nil {
					return err
				}
			}
			if hand.to != "" {
				return hand.chownDirs(cmd, begun, c.Dir)
			}
			return runMaster(ctx, c, first)
		},
	}
	f := cmd.Flags()
	f.BoolVar(&first, "init", false, "make a new cluster")
	membership.DeclareJoin(cmd, &join, lcfs.RoleMaster)
	settings.DeclareIfNew(cmd, &ifNew, "--init and --join")
	hand.declareFlag(cmd)
	f.StringVar(&id, "id", "", "name in the cluster, fixed at --init or --join; empty: the masters choose one")
	declareMasterFlags(f, &c)
	return cmd
}

// declareMasterFlags declares the options that go straight into the configuration of a master.
func declareMasterFlags(f *pflag.FlagSet, c *master.Config) {
	f.StringVar(&c.Dir, "data-dir", settings.DefaultDataDir()+"/master", "data directory")
	f.StringVar(&c.Listen, "listen", c.Listen, "address of control and consensus")
	f.StringVar(&c.Advertise, "advertise", c.Advertise, "address at which peers reach this server, if it differs from --listen")
	f.Var(settings.NewAddressList(&c.Masters), "master", "HOST:PORT of the other masters, if all have moved")
	f.StringVar(&c.Zone, "zone", c.Zone, "zone in which the status shows this master; empty: that of this machine's chunkserver")
	f.BoolVar(&c.Standby, "standby", c.Standby, "lead only while no other master can; for the master at a second site")
	f.StringVar(&c.Gossip, "gossip", c.Gossip, "address of gossip; empty for none")
	f.StringVar(&c.HTTP, "http", c.HTTP, "address of /metrics, and of the page for this machine; empty for none")
	f.StringVar(&c.HTTPS, "https", c.HTTPS, "address of the page for other machines, such as :9403; see 'lcfs dashboard'")
	f.BoolVar(&c.Pprof, "pprof", c.Pprof, "serve profiles on the HTTP address")
	f.DurationVar(&c.CertificateLife, "certificate-life", pki.DefaultLife,
		"lifetime of the certificates that this master issues; they are renewed after a tenth of it")
	f.Int64Var(&c.SnapshotBytes, "snapshot-bytes", 256<<20, "bytes of log between two snapshots of the masters' state")
	f.IntVar(&c.Replicas, "replicas", c.Replicas, "replicas of each chunk, for a new cluster")
	f.IntVar(&c.MinReplicas, "min-replicas", c.MinReplicas, "fewest replicas that a write needs, for a new cluster")
}

// createMasterData creates the data of a master. Without a token it creates the first master of a
// new cluster.
func createMasterData(ctx context.Context, c *master.Config, join string) error {
	if !master.Exists(c.Dir) {
		if err := masterPreflight(*c).checkNewServer("make a master"); err != nil {
			return err
		}
	}
	if join != "" {
		token, err := membership.ReadToken(ctx, join)
		if err != nil {
			return err
		}
		return explainJoinFailure(master.Join(ctx, *c, token), "choose an empty --data-dir, or leave out --join")
	}
	c.ID = cmp.Or(c.ID, "master-1")
	err, remedy := master.Init(ctx, *c), ""
	if lcfs.KindOf(err) == lcfs.Exist {
		remedy = "leave out --init to start the existing master, or choose an empty directory"
	}
	return cli.Fail("make a cluster in "+c.Dir, err, remedy)
}

func runMaster(ctx context.Context, c master.Config, first bool) error {
	c.Version = cli.Version()
	manager := process.Manager()
	manager.ReportStopAfter(ctx, "ending")
	ready := manager.ReportReadySoon(ctx, "not serving yet: most masters have to run, and this one has to be a member")
	c.KeptOut = func(why error) { sayKeptOut(ready, why) }
	return masterPreflight(c).explainFailure(master.Run(ctx, c, func(m *master.Master) {
		if first {
			printWelcome(os.Stderr, m, c.Dir)
		}
		fmt.Fprintln(os.Stderr, "ready")
		ready("serving at " + c.Listen)
	}))
}

// sayKeptOut ends the start of a server whose place another process has, so that neither a script
// nor the service manager waits for it.
func sayKeptOut(ready func(status string), why error) {
	fmt.Fprintln(os.Stderr, "ready, but not serving:", cli.Escape(cli.Reason(why)))
	ready("not serving: " + cli.Escape(cli.Reason(why)))
}

func printWelcome(w io.Writer, m *master.Master, dir string) {
	fmt.Fprintf(w, `The cluster %s is ready. To add a chunkserver, make a token here and paste it there:
  lcfs token create --role chunkserver --data-dir %s
  lcfs chunkserver --join - --disk DIR
To mount the filesystem on any machine:
  lcfs token create --role client --data-dir %[2]s
  lcfs mount --join - /mnt/data
`, m.CID(), cli.QuoteForShell(dir))
}

// explainJoinFailure explains why a server could not join. Kind Exist from a master means that the
// name is taken; otherwise it means that the directory is in use.
func explainJoinFailure(err error, elsewhere string) error {
	if lcfs.KindOf(err) != lcfs.Exist {
		return cli.Fail("join the cluster", err, "")
	}
	if wire.FromMaster(err) {
		return cli.Fail("join the cluster", err, "choose another name with --id, or leave out --id to have the masters choose")
	}
	return cli.Fail("join the cluster", err, elsewhere)
}
