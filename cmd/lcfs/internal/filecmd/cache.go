package filecmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/fs"
)

func cacheCommand() *cobra.Command {
	cmd := cli.NewGroup("cache", "Show or clear this machine's disk cache")
	cmd.Long = `A mount keeps the encrypted data that it reads and writes on a local disk, unless a chunkserver runs on
this machine. 'lcfs mount' has the options --cache-size and --cache-dir, and 'lcfs warm PATH' fills the cache.

Each user has a cache of their own. For root's mounts, such as those in /etc/fstab, use sudo.`
	cmd.AddCommand(cacheStatusCommand(), cacheClearCommand())
	return cmd
}

// cacheReport describes this user's caches.
type cacheReport struct {
	Dirs   []cacheDir   `json:"dirs"`
	Mounts []mountCache `json:"mounts"`
}

type cacheDir struct {
	Dir  string `json:"dir"`
	Used int64  `json:"used"`

	asked bool // a mount has answered for the directory
}

type mountCache struct {
	Mount string `json:"mount"`
	fs.CacheStatus
}

// findCaches lists the directory dir and this user's mounts. Unless dir is on the command line, it
// adds the directories of the mounts.
func findCaches(cmd *cobra.Command, dir string) (r cacheReport, err error) {
	if dir == "" {
		return r, cli.UsageError(cmd, "--cache-dir is empty")
	}
	if err := settings.MakeAbsolute(&dir); err != nil {
		return r, err
	}
	r = cacheReport{Dirs: []cacheDir{{Dir: dir}}, Mounts: []mountCache{}}
	for _, m := range askMountsForCaches(cmd.Context()) {
		if m.Dir != dir && settings.OnCommandLine(cmd, "cache-dir") {
			continue
		}
		r.Mounts = append(r.Mounts, m)
		found := cacheDir{m.Dir, m.Used, m.On}
		if i := slices.IndexFunc(r.Dirs, func(d cacheDir) bool { return d.Dir == m.Dir }); i < 0 && m.Dir != "" {
			r.Dirs = append(r.Dirs, found)
		} else if m.On {
			r.Dirs[i] = found
		}
	}
	return r, nil
}

func askMountsForCaches(ctx context.Context) (all []mountCache) {
	for _, p := range daemon.Mounting(ctx) {
		for _, point := range p.Mounts {
			status, err := p.CacheStatus(ctx, point)
			if p.CheckVersion() != nil {
				status.Problem = cli.Reason(err)
			} else if err != nil { // the mount has just ended
				continue
			}
			all = append(all, mountCache{point, status})
		}
	}
	return all
}

// mentionOtherUsers keeps a person from taking their own empty cache for that of root's mount.
func mentionOtherUsers(cmd *cobra.Command) {
	for point, owner := range daemon.Points() {
		if owner != os.Geteuid() {
			cli.PrintSuccess(cmd, "%[1]s has mounted %[2]s: for that cache, run this as %[1]s.", cli.UserName(owner), point)
			return
		}
	}
}

func cacheStatusCommand() *cobra.Command {
	var dir string
	var asJSON bool
	cmd := &cobra.Command{
		Use: "status", Short: "Show the size, use and hits of the disk cache",
		Long: `Shows the bytes in your cache directories. For each of your mounts, it shows the limit, the bytes that came
from the disk and from the servers, and why the cache is off or fails.`,
		Example: "  lcfs cache status\n  lcfs cache status --json", Args: cli.ExactArgs(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			r, err := findCaches(cmd, dir)
			if err != nil {
				return err
			}
			for i, d := range r.Dirs {
				if d.asked { // the mount also answers if the disk hangs
					continue
				}
				if r.Dirs[i].Used, err = fs.MeasureCache(d.Dir); err != nil {
					return cli.Fail("read the cache in "+d.Dir, err, "")
				}
			}
			if asJSON {
				return cli.PrintJSON(cmd.OutOrStdout(), r)
			}
			defer mentionOtherUsers(cmd)
			_, err = io.WriteString(cmd.OutOrStdout(), r.formatText())
			return err
		},
	}
	settings.DeclareCacheDir(cmd, &dir)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func (r *cacheReport) formatText() string {
	var text strings.Builder
	line := func(format string, args ...any) { text.WriteString(cli.Escape(fmt.Sprintf(format, args...)) + "\n") }
	for _, d := range r.Dirs {
		if !d.asked && (d.Used > 0 || len(r.Mounts) == 0) {
			line("%s: %s, which no mount uses now", d.Dir, formatBytes(d.Used))
		}
	}
	for _, m := range r.Mounts {
		if !m.On {
			line("%s: no disk cache, as %s", m.Mount, m.Problem)
			continue
		}
		if m.Limit == 0 {
			line("%s: nothing can be stored in %s", m.Mount, m.Dir)
		} else {
			line("%s: %s of %s in %s", m.Mount, formatBytes(m.Used), formatBytes(m.Limit), m.Dir)
		}
		line("  read     %s from the cache (%d%%), %s from the servers", formatBytes(m.Hit),
			100*m.Hit/max(m.Hit+m.Missed, 1), formatBytes(m.Missed))
		line("  stored   %s, skipped %s", formatBytes(m.Stored), formatBytes(m.Dropped))
		if m.Problem != "" {
			line("  problem  %s", m.Problem)
		}
	}
	return text.String()
}

func cacheClearCommand() *cobra.Command {
	var dir string
	var asJSON bool
	cmd := &cobra.Command{
		Use: "clear", Short: "Delete the disk cache",
		Long: `Deletes the cached data of all volumes from your cache directory, and from those of your mounts; with
--cache-dir, only from that one. Other files there stay. No data is lost: mounts go on, and read from the servers again.`,
		Example: "  lcfs cache clear\n  lcfs cache clear --cache-dir /scratch/lcfs", Args: cli.ExactArgs(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			r, failure := findCaches(cmd, dir)
			var cleared struct {
				Dirs  []string `json:"dirs"`
				Freed int64    `json:"freed"`
			}
			for _, d := range r.Dirs {
				n, err := fs.ClearCache(d.Dir)
				cleared.Dirs, cleared.Freed = append(cleared.Dirs, d.Dir), cleared.Freed+n
				failure = cmp.Or(failure, cli.Fail("clear the cache in "+d.Dir, err, ""))
			}
			switch {
			case failure != nil:
				return failure
			case asJSON:
				return cli.PrintJSON(cmd.OutOrStdout(), cleared)
			}
			cli.PrintSuccess(cmd, "Deleted %s of cached data in %s.", formatBytes(cleared.Freed),
				strings.Join(cleared.Dirs, " and "))
			mentionOtherUsers(cmd)
			return nil
		},
	}
	settings.DeclareCacheDir(cmd, &dir)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}
