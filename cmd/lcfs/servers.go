package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"lcfs/chunkserver"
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
lost master there with 'lcfs drain', and let it join again under another name. If it was the only master, 'lcfs
restore' recreates it from a backup.`,
		Example: `  lcfs master --init --data-dir /var/lib/lcfs/master
  lcfs master --join - --id master-2 --data-dir /var/lib/lcfs/master`,
		Args: exactly(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx := cmd.Context()
			c.Log = newLog(cmd)
			liftLimits(os.Stderr)
			if err := storesFiles("run master"); err != nil {
				return err
			}
			var err error
			if c.Fault, err = faults(); err != nil {
				return err
			}
			if first && join != "" {
				return misused(cmd, "--init makes a new cluster, --join takes part in another: use one of them")
			}
			if err := absolute(&c.Dir); err != nil {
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
	joinFlag(cmd, &join, lcfs.RoleMaster)
	ifNewFlag(cmd, &ifNew, "--init and --join")
	hand.declareFlag(cmd)
	f.StringVar(&id, "id", "", "name in the cluster, fixed at --init or --join; empty: the masters choose one")
	declareMasterFlags(f, &c)
	return cmd
}

// declareMasterFlags declares the options that go straight into the configuration of a master.
func declareMasterFlags(f *pflag.FlagSet, c *master.Config) {
	f.StringVar(&c.Dir, "data-dir", defaultDataDir()+"/master", "data directory")
	f.StringVar(&c.Listen, "listen", c.Listen, "address of control and consensus")
	f.StringVar(&c.Advertise, "advertise", c.Advertise, "address at which peers reach this server, if it differs from --listen")
	f.StringVar(&c.Gossip, "gossip", c.Gossip, "address of gossip; empty for none")
	f.StringVar(&c.HTTP, "http", c.HTTP, "address of /metrics, and of the page for this machine; empty for none")
	f.StringVar(&c.HTTPS, "https", c.HTTPS, "address of the page for other machines, such as :9403; see 'lcfs dashboard'")
	f.BoolVar(&c.Pprof, "pprof", c.Pprof, "serve profiles on the HTTP address")
	f.DurationVar(&c.CertificateLife, "certificate-life", pki.DefaultLife,
		"lifetime of the certificates that this master issues; they are renewed after a tenth of it")
	f.Int64Var(&c.SnapshotBytes, "snapshot-bytes", 256<<20, "bytes of log between two snapshots of the masters' state")
	f.IntVar(&c.Replicas, "replicas", c.Replicas, "copies of each chunk, for a new cluster")
	f.IntVar(&c.MinReplicas, "min-replicas", c.MinReplicas, "fewest copies that a write needs, for a new cluster")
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
		token, err := readToken(ctx, join)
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
	return fail("make a cluster in "+c.Dir, err, remedy)
}

func runMaster(ctx context.Context, c master.Config, first bool) error {
	c.Version = buildVersion()
	manager := managerOf()
	manager.endsWith(ctx, "ending")
	ready := manager.readySoon(ctx, "not serving yet: most masters have to run, and this one has to be a member")
	c.KeptOut = func(why error) { sayKeptOut(ready, why) }
	return masterPreflight(c).explainFailure(master.Run(ctx, c, func(m *master.Master) {
		if first {
			printWelcome(os.Stderr, m, c.Dir)
		}
		fmt.Fprintln(os.Stderr, "ready")
		ready("serving at " + c.Listen)
	}))
}

// sayKeptOut ends the start of a server whose identity another process has, so that neither a
// script nor the service manager waits for it.
func sayKeptOut(ready func(status string), why error) {
	fmt.Fprintln(os.Stderr, "ready, but not serving:", plain(reason(why)))
	ready("not serving: " + plain(reason(why)))
}

func printWelcome(w io.Writer, m *master.Master, dir string) {
	fmt.Fprintf(w, `The cluster %s is ready. To add a chunkserver, make a token here and paste it there:
  lcfs token create --role chunkserver --data-dir %s
  lcfs chunkserver --join - --disk DIR
To mount the filesystem on any machine:
  lcfs token create --role client --data-dir %[2]s
  lcfs mount --join - /mnt/data
`, m.CID(), forShell(dir))
}

// explainJoinFailure explains why a server could not join. Kind Exist from a master means that the
// name is taken; otherwise it means that the directory is in use.
func explainJoinFailure(err error, elsewhere string) error {
	if lcfs.KindOf(err) != lcfs.Exist {
		return fail("join the cluster", err, "")
	}
	if wire.FromMaster(err) {
		return fail("join the cluster", err, "choose another name with --id, or leave out --id to have the masters choose")
	}
	return fail("join the cluster", err, elsewhere)
}

func chunkserverCommand() *cobra.Command {
	c := chunkserver.Default()
	var join, id string
	var ifNew bool
	hand := ownerChange{used: chunkserver.Exists, known: chunkserver.RanAs}
	cmd := &cobra.Command{
		Use:   "chunkserver",
		Short: "Run a chunkserver: encrypted replicas on this machine's disks",
		Long: `Runs a chunkserver in the foreground, logging to stderr, until it is told to stop. The first start
needs --join and a token of role chunkserver; later starts find all they need on the first disk.

If a chunkserver has lost its first disk, remove the chunkserver on a master, and let it join as a new one: see
docs/BROKEN.md. To replace any other disk, mount an empty disk at the same place.`,
		Example: `  lcfs chunkserver --join - --disk /srv/lcfs
  lcfs chunkserver --disk /srv/lcfs --disk /mnt/disk2`,
		Args: exactly(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx := cmd.Context()
			c.Log = newLog(cmd)
			liftLimits(os.Stderr)
			if err := storesFiles("run chunkserver"); err != nil {
				return err
			}
			var err error
			if c.Fault, err = faults(); err != nil {
				return err
			}
			for i := range c.Disks {
				if err := absolute(&c.Disks[i]); err != nil {
					return err
				}
			}
			if ifNew && len(c.Disks) > 0 && chunkserver.Exists(c.Disks[0]) && !chunkserver.Ended(c.Disks[0]) {
				join = ""
			}
			if err := hand.createParentDirs(join != "", c.Disks...); err != nil {
				return err
			}
			if join != "" {
				c.ID = lcfs.ServerID(id)
				if err := createChunkserverData(ctx, c, join); err != nil {
					return err
				}
			}
			if hand.to != "" {
				return hand.chownDirs(cmd, join != "", c.Disks...)
			}
			return runChunkserver(ctx, c)
		},
	}
	f := cmd.Flags()
	joinFlag(cmd, &join, lcfs.RoleChunkserver)
	ifNewFlag(cmd, &ifNew, "--join")
	hand.declareFlag(cmd)
	f.StringVar(&id, "id", "", "name in the cluster, fixed at --join; empty: the masters choose one")
	f.StringSliceVar(&c.Disks, "disk", []string{defaultDataDir() + "/chunkserver"},
		"directory for chunks; several for several disks")
	f.StringVar(&c.Listen, "listen", c.Listen, "address of the data plane")
	f.StringVar(&c.Advertise, "advertise", c.Advertise, "address at which peers reach this server, if it differs from --listen")
	f.StringVar(&c.Gossip, "gossip", c.Gossip, "address of gossip; empty for none")
	f.StringVar(&c.HTTP, "http", c.HTTP, "address of /metrics; empty for none")
	f.StringVar(&c.Zone, "zone", c.Zone, "failure domain, such as a rack or site: the replicas of a chunk go to different zones")
	f.Var(newAddressList(&c.Masters), "master", "HOST:PORT of the masters, if they have moved")
	return cmd
}

// createChunkserverData creates the data of a chunkserver, or renews its expired certificate.
func createChunkserverData(ctx context.Context, c chunkserver.Config, join string) error {
	token, err := readToken(ctx, join)
	if err != nil {
		return err
	}
	if !chunkserver.Exists(c.Disks[0]) {
		if err := chunkserverPreflight(c).checkNewServer("join the cluster"); err != nil {
			return err
		}
	}
	return explainJoinFailure(chunkserver.Join(ctx, c, token), "choose an empty directory with --disk, or leave out --join")
}

func runChunkserver(ctx context.Context, c chunkserver.Config) error {
	c.Version = buildVersion()
	manager := managerOf()
	manager.endsWith(ctx, "ending")
	ready := manager.readySoon(ctx, "not serving yet: no master has accepted this chunkserver")
	serving := "serving " + strings.Join(c.Disks, ", ")
	c.KeptOut = func(why error) {
		if why == nil {
			ready(serving)
		} else {
			sayKeptOut(ready, why)
		}
	}
	err := chunkserver.Run(ctx, c, func(*chunkserver.Server) {
		fmt.Fprintln(os.Stderr, "ready")
		ready(serving)
	})
	if errors.Is(err, pki.ErrEnded) {
		return fail("start chunkserver", err,
			"if that is right, start it once with --join - and a new token: it keeps its name and all that its disks have")
	}
	if errors.Is(err, chunkserver.ErrLeft) {
		return &failure{what: "run chunkserver", why: reason(err), status: exitLeft, cause: err,
			remedy: "if it is a service, 'systemctl disable --now lcfs-chunkserver'; " +
				"to have this machine join again, give it a new token, an empty directory and another name"}
	}
	return chunkserverPreflight(c).explainFailure(err)
}

// patience is how long a command looks for a cluster.
const patience = 15 * time.Second

func patient(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, patience)
}
