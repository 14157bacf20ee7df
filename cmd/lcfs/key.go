package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/fs"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
)

func formatCommand() *cobra.Command {
	var stateDir string
	var masters []string
	cmd := &cobra.Command{
		Use: "format", Short: "Make the volume of a new cluster",
		Long:    "Makes the volume of a cluster that has none: its keys, which stay on this machine, and an empty root directory.\nThe first mount of a cluster does this by itself.",
		Example: "  lcfs format --master host-a:9400", Args: exactly(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := patient(cmd.Context())
			defer cancel()
			m, err := findMember(ctx, stateDir, masters)
			if err != nil {
				return err
			}
			if len(masters) == 0 {
				masters = m.masters
			}
			cfg := fs.Config{Masters: masters, Identity: m.identity, Keys: m.keys,
				LastKeyring: filepath.Join(m.dir, keyringFile), Name: "format", Log: newLog(cmd)}
			if err := fs.Format(ctx, cfg, m.saveKeys); err != nil {
				remedy := ""
				if errors.Is(err, fs.ErrMade) {
					remedy = "mount it: 'lcfs mount --master " + strings.Join(masters, ",") + " MOUNTPOINT'"
				}
				return fail("format", err, remedy)
			}
			cmd.PrintErrf("The volume's key is in %s: keep it, and a copy elsewhere ('lcfs key recovery')\n", m.dir)
			return nil
		},
	}
	stateDirFlag(cmd, &stateDir)
	mastersFlag(cmd, &masters)
	return cmd
}

func keyCommand() *cobra.Command {
	cmd := group("key", "Show, copy and share the keys of the volume")
	var stateDir string
	cmd.AddCommand(keyShowCommand(&stateDir), keyRecoveryCommand(&stateDir), keyRestoreCommand(&stateDir),
		keyAddCommand(), keyListCommand(), keyRemoveCommand(),
		keyRotateCommand(), keyCreateCommand())
	for _, c := range cmd.Commands()[:] {
		if slices.Contains([]string{"show", "recovery", "restore"}, c.Name()) {
			// the other subcommands ask a mount
			stateDirFlag(c, &stateDir)
		}
	}
	return cmd
}

func keyShowCommand(stateDir *string) *cobra.Command {
	return &cobra.Command{
		Use: "show", Short: "Show this machine's keys, without their secrets",
		Long: `Shows, for each cluster that this machine has joined, where this machine's key is, and the key's
public half. The holder of the volume's root key needs the public half to let this machine in.`,
		Example: "  lcfs key show", Args: exactly(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := listMemberships(*stateDir, "")
			if err != nil {
				return err
			}
			for i, m := range all {
				root := "no"
				if m.keys.HasRoot() {
					root = "yes"
				}
				if i > 0 {
					fmt.Fprintln(cmd.OutOrStdout())
				}
				if _, err = fmt.Fprintf(cmd.OutOrStdout(),
					"cluster    %s\nvolume     %s\nfile       %s\nrecipient  %s\nmember     %s\nroot key   %s\n",
					m.identity.CID, m.keys.Volume, filepath.Join(m.dir, keyFile), m.keys.Recipient(),
					m.keys.MemberKey(), root); err != nil {
					return err
				}
			}
			return nil
		},
	}
}

// listMemberships lists this machine's memberships whose volume id begins with prefix. It returns
// an error rather than an empty list.
func listMemberships(stateDir, prefix string) ([]*membership, error) {
	if _, err := os.ReadDir(stateDir); errors.Is(err, os.ErrPermission) {
		return nil, fail("look for the key in "+stateDir, errors.New("this user may not read it"),
			"run the command as the user that mounts")
	}
	var all []*membership
	for _, dir := range members(stateDir) {
		m, err := loadMember(dir)
		if err != nil {
			return nil, err
		}
		if strings.HasPrefix(m.keys.Volume.String(), prefix) {
			all = append(all, m)
		}
	}
	if len(all) == 0 {
		return nil, &failure{what: "find the key", why: "there is no key in " + stateDir, status: exitFailure,
			remedy: "mount first, which makes one, or choose the directory with --state-dir"}
	}
	return all, nil
}

func keyRecoveryCommand(stateDir *string) *cobra.Command {
	var bare bool
	cmd := &cobra.Command{
		Use: "recovery [VOLUME]", Short: "Print a copy of the key, locked with a passphrase",
		Long: `Prints a copy of this machine's key, to keep on paper or elsewhere. The copy is locked with a
passphrase, which the command asks for or reads from stdin. A note above the copy names the volume, and says how to use
the copy. 'lcfs key restore' reads the copy back. If this machine
has the keys of several volumes, give VOLUME, the beginning of a volume's id; 'lcfs key show' lists the ids.`,
		Example: "  lcfs key recovery > lcfs-recovery.txt", Args: between(0, 1, "at most one VOLUME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			all, err := listMemberships(*stateDir, append(args, "")[0])
			if err != nil {
				return err
			}
			if len(all) > 1 {
				return fail("make a recovery copy", fmt.Errorf("this machine has the keys of %d volumes", len(all)),
					"choose one: lcfs key recovery "+all[0].keys.Volume.String()[:12])
			}
			pass, err := passphrase(cmd.Context(), "Passphrase for the copy: ", "The same again: ")
			if err != nil {
				return err
			}
			text, err := keys.Recovery(all[0].keys, pass)
			if err != nil {
				return fail("make a recovery copy", err, "")
			}
			if !bare {
				text = all[0].recoveryNote(time.Now()) + text
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), strings.TrimSpace(text))
			return err
		},
	}
	cmd.Flags().BoolVar(&bare, "bare", false, "leave out the note, so that 'age -d' reads the copy as it is")
	return cmd
}

func keyRestoreCommand(stateDir *string) *cobra.Command {
	return &cobra.Command{
		Use: "restore FILE", Short: "Put a key back from its recovery copy",
		Long: `Reads a recovery copy and installs its key for the cluster that this machine has joined. A new machine
has to join with a token first. If a key is there already, the command keeps it under another name.`,
		Example: "  lcfs key restore lcfs-recovery.txt", Args: exactly(1, "one FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			text, err := os.ReadFile(args[0])
			if err != nil {
				return fail("read "+args[0], withoutPath(err), "give the file with the recovery copy")
			}
			id, err := openRecovery(cmd.Context(), text)
			if err != nil {
				return err
			}
			path, err := findKeyFile(*stateDir, id)
			if err != nil {
				return err
			}
			err = id.Save(path)
			if lcfs.KindOf(err) == lcfs.Exist {
				aside := fmt.Sprintf("%s.%d", path, time.Now().Unix())
				if err = os.Rename(path, aside); err == nil {
					cmd.PrintErrln("The key that was there is now in " + aside)
					err = id.Save(path)
				}
			}
			if err == nil && len(daemon.Mounting(cmd.Context())) > 0 {
				cmd.PrintErrln("A mount that runs keeps its old key: unmount, and mount again.")
			}
			return fail("save the key", err, "")
		},
	}
}

// openRecovery asks for the passphrase of a recovery copy, and returns its key.
func openRecovery(ctx context.Context, text []byte) (*keys.Identity, error) {
	pass, err := passphrase(ctx, "Passphrase of the copy: ")
	if err != nil {
		return nil, err
	}
	id, err := keys.Restore(string(text), pass)
	if lcfs.KindOf(err) == lcfs.Unauthenticated {
		err = errors.New("the passphrase is wrong")
	}
	return id, fail("open the recovery copy", err, "check the passphrase and that the copy is whole")
}

// findKeyFile finds the file in which the key id belongs: the key file of the cluster with id's
// volume or, failing that, of the cluster whose volume is unknown because its key is lost.
func findKeyFile(stateDir string, id *keys.Identity) (string, error) {
	var same, unknown []string
	for _, dir := range members(stateDir) {
		path := filepath.Join(dir, keyFile)
		old, err := keys.LoadIdentity(path)
		if err != nil || old.Volume == (lcfs.VolumeID{}) {
			unknown = append(unknown, path)
		} else if old.Volume == id.Volume {
			same = append(same, path)
		}
	}
	if len(same) == 0 {
		same = unknown
	}
	if len(same) != 1 {
		return "", fail("find the cluster of volume "+id.Volume.String()[:12],
			errors.New("this machine has not joined it for mounts"),
			"join with a token first ('lcfs mount --join - MOUNTPOINT'), or mount the data directory")
	}
	return same[0], nil
}

func keyAddCommand() *cobra.Command {
	var label string
	var mount keyMount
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
		Args: exactly(2, "RECIPIENT and MEMBERKEY"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if reads && projects != "" && projects != "false" {
				return &failure{what: "add the key", why: "a machine that may only read cannot manage projects",
					remedy: "leave out --read-only or --projects", status: exitUsage}
			}
			p, q, err := mount.find(cmd.Context())
			if err != nil {
				return err
			}
			q.Path = strings.Join([]string{label, args[0], args[1]}, " ")
			call := "key-add"
			switch {
			case reads:
				call = "key-add-reader"
				if err := refuseFirstReleaseMounts(cmd.Context(), p, q, "add the key"); err != nil {
					return err
				}
			case projects != "":
				call = projectRightCalls[projects]
			}
			err = changeKeyring(cmd.Context(), "add the key",
				func(ctx context.Context) error { return post(ctx, p, call, q, nil) })
			if lcfs.KindOf(err) == lcfs.Invalid {
				return fail("add the key", err, "copy the whole line that the other machine has printed")
			}
			if lcfs.KindOf(err) == lcfs.Exist {
				return fail("add the key", err, "it is added already: mount on that machine")
			}
			if lcfs.KindOf(err) == lcfs.Unsupported && projects != "" {
				return fail("add the key", err, "choose another machine: 'lcfs key list' shows the rights of all")
			}
			return fail("add the key", err, "run this on the machine that made the volume")
		},
	}
	cmd.Flags().StringVar(&label, "label", "machine", "name of the machine in 'lcfs key list'; the masters can read it")
	cmd.Flags().BoolVar(&reads, "read-only", false, "the machine may read everything, and change nothing")
	cmd.Flags().VarPF(&projects, "projects", "",
		"the machine may create, change and delete projects; own: only those that it creates").NoOptDefVal = "true"
	mount.flags(cmd)
	return cmd
}

// projectRight is the value of --projects: "true", "false", "own", or "" without the flag.
type projectRight string

var projectRightCalls = map[projectRight]string{"true": "key-add-manager", "false": "key-add-no-manager",
	"own": "key-add-own-manager"}

func (r *projectRight) String() string { return string(*r) }
func (r *projectRight) Type() string   { return "right" }

func (r *projectRight) Set(s string) error {
	if all, err := strconv.ParseBool(s); err == nil {
		s = strconv.FormatBool(all)
	} else if s != "own" {
		return errors.New("want true, false or own")
	}
	*r = projectRight(s)
	return nil
}

// passphrase asks on the terminal, once for each prompt. Without a terminal it reads a line from
// stdin.
func passphrase(ctx context.Context, prompts ...string) (string, error) {
	if !term.IsTerminal(int(os.Stdin.Fd())) {
		line, err := bufio.NewReader(io.LimitReader(os.Stdin, 1<<16)).ReadString('\n')
		if line = strings.TrimRight(line, "\r\n"); line == "" {
			if err == nil || errors.Is(err, io.EOF) {
				err = errors.New("there is nothing on stdin")
			}
			return "", fail("read the passphrase", err,
				"run this in a terminal, or give the passphrase as a line on stdin")
		}
		return line, nil
	}
	var first string
	for i, prompt := range prompts {
		fmt.Fprint(os.Stderr, prompt)
		b, err := readHidden(ctx)
		fmt.Fprintln(os.Stderr)
		switch {
		case err != nil:
			return "", fail("read the passphrase", err, "")
		case len(b) == 0:
			return "", fail("read the passphrase", errors.New("it is empty"), "give one that you will remember")
		case i > 0 && b != first:
			return "", fail("read the passphrase", errors.New("the two differ"), "try again")
		}
		first = b
	}
	return first, nil
}
