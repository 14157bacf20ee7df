package servercmd

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/destination"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/process"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/embedded"
	"lcfs/master"
	"lcfs/pkg/lcfs"
)

const afterLocalRestore = `Mount the volume; if it has no key then, run 'lcfs key restore' with the recovery copy:
  lcfs mount --data-dir %[1]s MOUNTPOINT
  lcfs offsite fetch --data-dir %[1]s %[2]s
`

// restoreCopy makes a master from an offsite copy in the destination arg.
func (o *restoreOptions) restoreCopy(cmd *cobra.Command, arg string) error {
	const what = "restore an offsite copy"
	choice, err := destination.Choose(cmd, arg, o.from)
	if err != nil {
		return err
	}
	if err := o.chooseDirs(cmd); err != nil {
		return cli.Fail(what, err, "")
	}
	if o.master.Fault, err = process.ReadFaults(); err != nil {
		return err
	}
	owners, seen, err := o.passphrase.LoadOwnerKeys(cmd.Context(), o.stateDir, o.key)
	if err != nil {
		return err
	}
	if err := choice.Open(owners); err != nil {
		return err
	}
	defer choice.Close()
	seen = append(seen, membership.ListSeenKeyrings(o.stateDir, choice.Owner.Volume)...)
	if o.master.Keyring, err = choice.FindNewestKeyring(seen); err != nil {
		return err
	}
	r := restoreJSON{MasterDir: o.master.Dir, Copy: choice.Copy.Number, Time: choice.Copy.Time}
	err = choice.Restore(o.master, master.OffsiteCopy{SameCluster: o.mastersOnly,
		Prepared: func(cid lcfs.ClusterID, least int) error {
			r.Cluster, r.KeyDir, r.MinReplicas = cid.String(), filepath.Join(o.stateDir, cid.String()), least
			return cli.Fail("keep the key in "+o.stateDir, choice.Owner.Save(filepath.Join(r.KeyDir, membership.KeyFile)),
				"choose another --state-dir")
		}})
	if err != nil {
		if r.KeyDir != "" && !master.Exists(o.master.Dir) {
			_ = os.RemoveAll(r.KeyDir) // a leftover blocks nothing
		}
		return cli.Fail(what, err, map[lcfs.Kind]string{lcfs.Exist: "choose an empty --data-dir",
			lcfs.NoSpace: "make room, or choose another --data-dir"}[lcfs.KindOf(err)])
	}
	next := fmt.Sprintf(afterRestore, cli.QuoteForShell(o.master.Dir)) +
		"If chunks are missing then, run: lcfs offsite fetch " + cli.QuoteForShell(arg) + "\n"
	switch data := filepath.Dir(o.master.Dir); {
	case !o.mastersOnly:
		membership.WarnOfUnprotected(cmd.ErrOrStderr(), r.KeyDir)
		next = "The key is in " + r.KeyDir + ". The files have no content yet.\n" +
			o.describeNextSteps(cmd, arg, r.MinReplicas)
	case embedded.Exists(data):
		next = fmt.Sprintf(afterLocalRestore, cli.QuoteForShell(data), cli.QuoteForShell(arg))
	}
	cmd.PrintErrln("A key that was removed after the newest copy may be back: check 'lcfs key list' once the volume is mounted.")
	return o.printResult(cmd, r, fmt.Sprintf("Restored the metadata from %s.\n%s", choice, next))
}

// chooseDirs puts the master of a new cluster where 'lcfs mount' looks for it. It refuses a place
// that is taken, before the command asks for a passphrase.
func (o *restoreOptions) chooseDirs(cmd *cobra.Command) error {
	dir := &o.master.Dir
	if err := errors.Join(o.master.Validate(), settings.MakeAbsolute(dir, &o.stateDir)); err != nil {
		return err
	}
	if (!o.mastersOnly || embedded.Exists(*dir)) && filepath.Base(*dir) != "master" && !master.Exists(*dir) {
		*dir = filepath.Join(*dir, "master")
	}
	switch {
	case master.Exists(*dir):
		return lcfs.WithRemedy(fmt.Errorf("%s already has a master's data", *dir), "choose an empty --data-dir")
	case !o.mastersOnly && !settings.OnCommandLine(cmd, "data-dir") &&
		membership.ClusterOfMachine(cmd, o.stateDir) != lcfs.ClusterID{}:
		return lcfs.WithRemedy(errors.New("this machine belongs to a cluster, and its commands would turn to the new one"),
			"for a trial, choose an empty --data-dir and --state-dir; if that cluster is gone, add %s",
			cli.QuoteCommand("--data-dir", filepath.Dir(*dir)))
	}
	return settings.RefuseUnmountedDisk(*dir)
}

// describeNextSteps returns the commands that make a local volume or a cluster of a new master.
func (o *restoreOptions) describeNextSteps(cmd *cobra.Command, arg string, minReplicas int) string {
	const notInTrial = "     # not in a trial: this shuts the old cluster out"
	var data, state, masterDir string
	if dir := filepath.Dir(o.master.Dir); dir != settings.DefaultDataDir() || cmd.Flags().Changed("data-dir") ||
		len(settings.ListMembershipDirs(o.stateDir)) > 0 {
		data = " --data-dir " + cli.QuoteForShell(dir)
	}
	if o.stateDir != settings.DefaultStateDir() {
		state = " --state-dir " + cli.QuoteForShell(o.stateDir)
	}
	if usual, _ := settings.ServerDirs(cmd); usual != o.master.Dir {
		masterDir = " --master-dir " + cli.QuoteForShell(o.master.Dir)
	}
	dest := cli.QuoteForShell(arg)
	lines := []string{"", "To have the files on this machine alone:",
		"  lcfs mount" + data + state + " ~/restored",
		"  lcfs offsite fetch" + data + " " + dest,
		"  lcfs offsite add --take-over" + data + " " + dest + notInTrial, ""}
	setting, err := settings.OfService(cmd, "mount") // 'lcfs cluster create' looks there for the key
	if err != nil || filepath.Clean(setting("state-dir")) != o.stateDir || !cli.IsRoot() || settings.HasServices() {
		return strings.Join(append(lines,
			"For a cluster, restore as root on a machine without servers, with the usual --state-dir.\n"), "\n")
	}
	lines = append(lines, "Or, for a cluster:",
		"  lcfs cluster create --keep-volume"+masterDir,
		"  lcfs cluster join     # on each further machine",
		"  lcfs offsite fetch "+dest)
	if minReplicas > 1 {
		lines = append(lines, fmt.Sprintf("  lcfs set min-replicas=%d     # as in the old cluster; it is 1 now", minReplicas))
	}
	return strings.Join(append(lines,
		"  lcfs offsite add --take-over "+dest+notInTrial+"\n"), "\n")
}
