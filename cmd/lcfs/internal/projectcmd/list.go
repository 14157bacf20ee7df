package projectcmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/csi"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/fs"
	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
)

// listedProject is the JSON form of a project.
type listedProject struct {
	fs.Project
	Path string `json:"path"` // "" if the directory is removed, or above the mount
	// AboveMount: the project contains the directory that a mount with --subdir shows.
	AboveMount bool `json:"above_mount,omitempty"`
	// Claim is NAMESPACE/NAME of a claim in Kubernetes, if the project is its volume.
	Claim    string `json:"claim,omitempty"`
	inVolume string
}

func projectListCommand() *cobra.Command {
	var mount target.Volume
	var asJSON bool
	cmd := &cobra.Command{
		Use: "list [DIR]", Short: "List the projects with their use, quota and rules",
		Long: `Lists the projects of the volume in which the working directory lies, or of the only mounted volume. With
DIR, it lists the projects around DIR and inside it. The use of a project includes the projects inside it. A project
whose directory is removed stays in the list until programs have closed its files. Root also sees the claim
behind each volume of Kubernetes. USED counts plain bytes; SAVED says how many of them compression spares each replica.`,
		Example: "  lcfs project list\n  lcfs project list /mnt/team/films\n  lcfs project list --json",
		Args:    cli.ArgsBetween(0, 1, "one DIR, or none"), ValidArgsFunction: cli.CompleteDir,
		RunE: func(cmd *cobra.Command, args []string) error {
			list, err := findProjects(cmd.Context(), mount, args)
			if !addClaims(list) {
				cmd.PrintErrln("lcfs: warning: some claims are missing, because their records take too long to read")
			}
			switch {
			case err != nil:
				return err
			case asJSON:
				return json.NewEncoder(cmd.OutOrStdout()).Encode(append([]listedProject{}, list...))
			case len(list) == 0:
				_, err = fmt.Fprintln(cmd.OutOrStdout(), "no projects; 'lcfs project create DIR' makes one")
				return err
			}
			return printProjects(cmd.OutOrStdout(), list)
		},
	}
	mount.DeclareFlags(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

// findProjects returns the projects that 'lcfs project list' shows.
func findProjects(ctx context.Context, mount target.Volume, args []string) (list []listedProject, err error) {
	const what = "list the projects"
	d := &projectDir{what: what}
	switch point := cmp.Or(mount.Point, daemon.MountAround(daemon.WorkingDir())); {
	case len(args) > 0:
		d, err = openProjectDir(ctx, what, args[0])
		err = addKnownProjects(ctx, args[0], err)
	case point != "" && mount.Name == "":
		if d, err = openProjectDir(ctx, what, point); err == nil {
			d.request.Project.Dir = lcfs.RootIno // point may be a bind mount
		}
	case len(daemon.Mounting(ctx)) == 0:
		err = cli.Fail(what, errors.New("this user has no volume mounted on this machine"),
			"mount it, or run the command as the user who mounted it")
	default:
		d.process, d.request, err = mount.FindProcess(ctx)
		d.request.Project.Dir = lcfs.RootIno
	}
	if err == nil {
		err = d.readProjects(ctx, true)
	}
	if err != nil {
		return nil, err
	}
	if len(args) == 0 || d.isRoot() {
		return d.sortedProjects(), nil
	}
	around, inside := d.projectsAroundAndInside()
	return append(around, inside...), nil
}

// addClaims names the claims, and reports whether it has had the time for all. Their records need
// the chunkservers, which the rest of the list does not.
func addClaims(list []listedProject) (complete bool) {
	const readers, patience = 16, 10 * time.Second
	type answer struct {
		index int
		claim string
	}
	answers, giveUp := make(chan answer, len(list)), time.After(patience)
	for first := range readers {
		go func() {
			for i := first; i < len(list); i += readers {
				answers <- answer{i, csi.ReadClaim(list[i].Path)}
			}
		}()
	}
	for range list {
		select {
		case a := <-answers:
			list[a.index].Claim = a.claim
		case <-giveUp:
			return false
		}
	}
	return true
}

// sortedProjects returns the projects of d.list, each before the projects inside it. It leaves out
// those that lie beside the directory which a mount with --subdir shows.
func (d *projectDir) sortedProjects() (all []listedProject) {
	top := "/"
	if d.list.Top != d.list.Root {
		top = d.pathInVolume(d.list.Top)
	}
	for _, p := range d.list.Projects {
		l := listedProject{Project: p, inVolume: d.pathInVolume(p.Inode)}
		if contains(top, l.inVolume) {
			l.Path = filepath.Join(d.request.Mount, l.inVolume[len(top):])
		} else if l.AboveMount = contains(l.inVolume, top); !l.AboveMount && top != "/" {
			continue
		}
		all = append(all, l)
	}
	slices.SortStableFunc(all, func(a, b listedProject) int {
		return slices.Compare(strings.Split(a.inVolume, "/"), strings.Split(b.inVolume, "/"))
	})
	return all
}

// pathInVolume returns the path from the volume's root to a directory that d.list names, or "".
func (d *projectDir) pathInVolume(dir lcfs.Ino) string {
	below, ok := d.list.Paths[dir]
	if !ok {
		return ""
	}
	return "/" + string(below)
}

// contains reports whether path is dir or lies in it. Both come from pathInVolume.
func contains(dir, path string) bool {
	_, ok := daemon.Below(dir, path)
	return ok && dir != "" && path != ""
}

// projectsAroundAndInside returns the projects that contain the directory or begin at it, and the
// projects inside it. d.list must have paths.
func (d *projectDir) projectsAroundAndInside() (around, inside []listedProject) {
	here := d.pathInVolume(d.ino())
	for _, p := range d.sortedProjects() {
		if contains(p.inVolume, here) {
			around = append(around, p)
		} else if contains(here, p.inVolume) {
			inside = append(inside, p)
		}
	}
	return around, inside
}

func printProjects(out io.Writer, list []listedProject) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	hasClaims := slices.ContainsFunc(list, func(p listedProject) bool { return p.Claim != "" })
	compresses := slices.ContainsFunc(list, func(p listedProject) bool { return p.Compress || p.Saved > 0 })
	endLine := func(compress, saved, claim string) {
		if compresses {
			fmt.Fprint(w, "\t", compress, "\t", saved)
		}
		if hasClaims {
			fmt.Fprint(w, "\t", cmp.Or(cli.Escape(claim), "-"))
		}
		fmt.Fprintln(w)
	}
	fmt.Fprint(w, "PATH\tUSED\tQUOTA\tFILES\tMAX FILES\tREPLICAS\tSNAPSHOTS\tMETADATA\tID\tLABEL")
	endLine("COMPRESS", "SAVED", "CLAIM")
	for _, p := range list {
		quota, files, snapshots := "none", "none", units.Switch(p.Snapshots)
		if p.Bytes.Limit > 0 {
			quota = cli.Size(uint64(p.Bytes.Limit))
		}
		if p.Files.Limit > 0 {
			files = fmt.Sprint(p.Files.Limit)
		}
		path := cmp.Or(cli.Escape(p.Path), "(removed)")
		if p.AboveMount {
			path = "(above the mount)"
		}
		metadata := "-"
		if p.Metadata.Used > 0 {
			metadata = cli.Size(uint64(p.Metadata.Used))
		}
		if p.Metadata.Limit > 0 {
			metadata = cli.Size(uint64(p.Metadata.Used)) + " of " + cli.Size(uint64(p.Metadata.Limit))
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%d\t%s\t%d\t%s\t%s\t%s\t%s", path,
			cli.Size(uint64(p.Bytes.Used)), quota, p.Files.Used, files, p.Replicas, snapshots, metadata, p.ID,
			cmp.Or(cli.Escape(p.Label), "-"))
		endLine(units.Switch(p.Compress), status.DescribeSaving(p.Saved, p.Bytes.Used), p.Claim)
	}
	return w.Flush()
}
