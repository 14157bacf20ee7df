package mountcmd

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/fs"
)

// remountAt implements mount -o remount. It changes only the options that concern the kernel alone.
func (o *mountOptions) remountAt(cmd *cobra.Command, path string) error {
	what := "remount " + path
	p, q, err := target.FindMountPoint(cmd.Context(), what, path)
	if err != nil {
		return err
	}
	if _, given := o.Given["snapshots"]; given && o.Show.NoSnapshots != p.HidesSnapshots(q.Mount) {
		return cli.Fail(what, errors.New("a remount cannot turn its snapshots "+o.snapshots), "unmount it, then mount it again")
	}
	delete(o.Given, "snapshots")
	options := o.Show.Kernel
	if o.Show.ReadOnly {
		options = append(options, "ro")
	} else if p.OnlyReads(q.Mount) {
		return cli.Fail(what, errors.New("it was mounted read-only, and cannot begin to write"),
			"unmount it, then mount it without ro")
	}
	err = fs.Remount(q.Mount, options)
	switch {
	case errors.Is(err, unix.EPERM):
		return cli.Fail(what, err, "run this as root")
	case errors.Is(err, unix.EBUSY):
		return cli.Fail(what, errors.New("programs have files open there to write to them"),
			"find them with "+cli.QuoteCommand("fuser -vm", path))
	case err != nil:
		return cli.Fail(what, err, "unmount it, then mount it with the other options")
	}
	// mount(8) repeats all options of /etc/fstab
	maps.DeleteFunc(o.Given, func(name, value string) bool { was, ok := p.Given[name]; return ok && was == value })
	if len(o.Given) > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "lcfs: %s: done; if you have changed %s, unmount it and mount it again for that\n",
			what, strings.Join(slices.Sorted(maps.Keys(o.Given)), ", "))
	}
	return nil
}
