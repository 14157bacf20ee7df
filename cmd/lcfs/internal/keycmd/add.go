package keycmd

import (
	"context"
	"errors"
	"strconv"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/internal/units"
	"lcfs/pkg/lcfs"
)

func keyAddCommand() *cobra.Command {
	var label string
	var mount target.Volume
	var reads bool
	var projects projectRight
	cmd := &cobra.Command{
		Use: "add RECIPIENT MEMBERKEY", Short: "Let another machine open the volume",
		Long: `Lets a machine that has no key for the volume open it. That machine prints the whole command when it
tries to mount. Run the command on the machine that made the volume, with the volume mounted.

With --projects, the machine may also create, change and delete projects. The same command gives that right to a machine
that can open the volume already, and --projects=false takes it away; 'lcfs key show' on that machine prints the two
arguments. The machine that made the volume always has the right. With --projects=own, the machine may create projects,
and change or delete only those that its key has created.`,
		Example: "  lcfs key add age1… 5b3f…\n  lcfs key add --read-only --label backup age1… 5b3f…\n" +
			"  lcfs key add --projects age1… 5b3f…\n  lcfs key add --projects=own --label csi age1… 5b3f…",
		Args: cli.ExactArgs(2, "RECIPIENT and MEMBERKEY"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if reads && projects != "" && projects != "false" {
				return &cli.Failure{What: "add the key", Why: "a machine that may only read cannot manage projects",
					Remedy: "leave out --read-only or --projects", Status: cli.ExitUsage}
			}
			p, q, err := mount.FindProcess(cmd.Context())
			if err != nil {
				return err
			}
			right := daemon.ReadsAndWrites
			switch {
			case reads:
				right = daemon.OnlyReads
				if err := refuseFirstReleaseMounts(cmd.Context(), p, q, "add the key"); err != nil {
					return err
				}
			case projects != "":
				right = projectRights[projects]
			}
			err = changeKeyring(cmd.Context(), "add the key",
				func(ctx context.Context) error { return p.AddKey(ctx, q, right, label, args[0], args[1]) })
			if lcfs.KindOf(err) == lcfs.Invalid {
				return cli.Fail("add the key", err, "copy the whole line that the other machine has printed")
			}
			if lcfs.KindOf(err) == lcfs.Exist {
				return cli.Fail("add the key", err, "it is added already: mount on that machine")
			}
			if lcfs.KindOf(err) == lcfs.Unsupported && projects != "" {
				return cli.Fail("add the key", err, "choose another machine: 'lcfs key list' shows the rights of all")
			}
			return cli.Fail("add the key", err, "run this on the machine that made the volume")
		},
	}
	cmd.Flags().StringVar(&label, "label", "machine", "name of the machine in 'lcfs key list'; the masters can read it")
	cmd.Flags().BoolVar(&reads, "read-only", false, "the machine may read everything, and change nothing")
	cmd.Flags().VarPF(&projects, "projects", "",
		"the machine may create, change and delete projects; own: only those that it creates").NoOptDefVal = "true"
	mount.DeclareFlags(cmd)
	return cmd
}

// projectRight is the value of --projects: "true", "false", "own", or "" without the flag.
type projectRight string

var projectRights = map[projectRight]daemon.KeyRight{"true": daemon.ManagesProjects,
	"false": daemon.ManagesNoProjects, "own": daemon.ManagesOwnProjects}

func (r *projectRight) String() string { return string(*r) }
func (r *projectRight) Type() string   { return "right" }

func (r *projectRight) Set(s string) error {
	if all, ok := units.ParseSwitch(s); ok {
		s = strconv.FormatBool(all)
	} else if s != "own" {
		return errors.New("want true, false or own")
	}
	*r = projectRight(s)
	return nil
}
