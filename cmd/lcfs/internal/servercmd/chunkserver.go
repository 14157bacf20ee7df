package servercmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"lcfs/chunkserver"
	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/process"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

func chunkserverCommand() *cobra.Command {
	c := chunkserver.Default()
	c.CheckMounted = settings.RefuseUnmountedDisk
	var join, id string
	var ifNew bool
	hand := ownerChange{used: chunkserver.Exists, known: chunkserver.RanAs, isNew: c.IsNewDisk}
	cmd := &cobra.Command{
		Use:   "chunkserver",
		Short: "Run a chunkserver: encrypted replicas on this machine's disks",
		Long: `Runs a chunkserver in the foreground, logging to stderr, until it is told to stop. The first start
needs --join and a token of role chunkserver; later starts find all they need on any of the disks.

The server waits for a missing disk, and then starts without it. To replace a disk, mount an empty disk at the same
place: see docs/12-repair.md.`,
		Example: `  lcfs chunkserver --join - --disk /srv/lcfs
  lcfs chunkserver --disk /srv/lcfs --disk /mnt/disk2 --fast-disk /mnt/nvme`,
		Args: cli.ExactArgs(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx := cmd.Context()
			c.Log = process.NewLog(cmd)
			process.LiftLimits(os.Stderr)
			if err := process.CheckFileSizeLimit("run chunkserver"); err != nil {
				return err
			}
			var err error
			if c.Fault, err = process.ReadFaults(); err != nil {
				return err
			}
			for _, dirs := range [][]string{c.Disks, c.FastDisks} {
				for i := range dirs {
					if err := settings.MakeAbsolute(&dirs[i]); err != nil {
						return err
					}
				}
			}
			c.Disks = appendMissing(c.Disks, c.FastDisks)
			if ifNew && hasValidIdentity(c.Disks) {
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
	membership.DeclareJoin(cmd, &join, lcfs.RoleChunkserver)
	settings.DeclareIfNew(cmd, &ifNew, "--join")
	hand.declareFlag(cmd)
	f.StringVar(&id, "id", "", "name in the cluster, fixed at --join; empty: the masters choose one")
	declareChunkserverFlags(cmd, &c)
	return cmd
}

// declareChunkserverFlags declares the flags that each start needs.
func declareChunkserverFlags(cmd *cobra.Command, c *chunkserver.Config) {
	f := cmd.Flags()
	f.StringSliceVar(&c.Disks, "disk", []string{settings.DefaultDataDir() + "/chunkserver"},
		"directory for chunks; several for several disks")
	f.StringSliceVar(&c.FastDisks, "fast-disk", nil, fastDiskHelp)
	f.DurationVar(&c.DiskWait, "disk-wait", c.DiskWait, "how long a start waits for a disk that is not mounted yet")
	f.StringVar(&c.Listen, "listen", c.Listen, "address of the data plane")
	f.StringVar(&c.Advertise, "advertise", c.Advertise, "address at which peers reach this server, if it differs from --listen")
	f.StringVar(&c.Gossip, "gossip", c.Gossip, "address of gossip; empty for none")
	f.StringVar(&c.HTTP, "http", c.HTTP, "address of /metrics; empty for none")
	f.StringVar(&c.Zone, "zone", c.Zone, "failure domain, such as a rack or site: the replicas of a chunk go to different zones")
	f.Var(settings.NewAddressList(&c.Masters), "master", "HOST:PORT of the masters, if they have moved")
}

const fastDiskHelp = "directory on an SSD for new chunks, which move to the other disks as it fills"

// appendMissing returns dirs, and behind them each of more that dirs lacks.
func appendMissing(dirs, more []string) []string {
	dirs = slices.Clone(dirs)
	for _, dir := range more {
		if !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// hasValidIdentity reports whether the disks belong to a chunkserver that need not join again.
func hasValidIdentity(disks []string) bool {
	home := chunkserver.FindIdentityDisk(disks)
	return home != "" && chunkserver.Exists(home) && !chunkserver.Ended(home)
}

// createChunkserverData creates the data of a chunkserver, or renews its expired certificate.
func createChunkserverData(ctx context.Context, c chunkserver.Config, join string) error {
	token, err := membership.ReadToken(ctx, join)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(c.Disks, chunkserver.Exists) {
		if err := chunkserverPreflight(c).checkNewServer("join the cluster"); err != nil {
			return err
		}
	}
	return explainJoinFailure(chunkserver.Join(ctx, c, token), "choose an empty directory with --disk, or leave out --join")
}

func runChunkserver(ctx context.Context, c chunkserver.Config) error {
	c.Version = cli.Version()
	manager := process.Manager()
	manager.ReportStopAfter(ctx, "ending")
	ready := manager.ReportReadySoon(ctx, "not serving yet: no master has accepted this chunkserver")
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
		return cli.Fail("start chunkserver", err,
			"if that is right, start it once with --join - and a new token: it keeps its name and all that its disks have")
	}
	if errors.Is(err, chunkserver.ErrLeft) {
		return &cli.Failure{What: "run chunkserver", Why: cli.Reason(err), Status: cli.ExitLeft, Cause: err,
			Remedy: "if the whole machine is out, 'sudo lcfs cluster leave' lets it start over; otherwise run " +
				"'systemctl disable --now lcfs-chunkserver', or see 'Replace one server' in docs/12-repair.md"}
	}
	return chunkserverPreflight(c).explainFailure(err)
}
