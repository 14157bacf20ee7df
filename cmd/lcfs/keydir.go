package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"lcfs/pkg/disk"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

// A key directory has the files of one membership, for machines that get them from a store of
// secrets. 'lcfs key create' writes the directory; 'lcfs mount --keys-from' only reads it.

func keyCreateCommand() *cobra.Command {
	return &cobra.Command{
		Use: "create DIR", Short: "Make a certificate and a key for machines that cannot join by themselves",
		Long: `Joins the cluster with a token from standard input, and writes a certificate and a new key to DIR. It prints
the two arguments for 'lcfs key add', which lets the key open the volume. Any number of machines or containers can then
mount with 'lcfs mount --keys-from DIR'; they count as one member. The files in DIR are secrets.

If DIR has a key already, the command keeps that key, and replaces the certificate.`,
		Example: "  lcfs token create --role client | lcfs key create nodes | xargs lcfs key add --label nodes",
		Args:    exactly(1, "one DIR"), ValidArgsFunction: completeDir,
		RunE: func(cmd *cobra.Command, args []string) error {
			t, err := askToken(cmd.Context(), "-", "give it the output of 'lcfs token create --role client'")
			if err != nil {
				return err
			}
			m, err := createKeyDir(cmd.Context(), args[0], t)
			if err == nil {
				_, err = fmt.Fprintln(cmd.OutOrStdout(), m.keys.Recipient(), m.keys.MemberKey())
			}
			return err
		},
	}
}

func createKeyDir(ctx context.Context, dir string, t pki.Token) (*membership, error) {
	what := "create a key in " + dir
	if err := admitsMounts(t); err != nil {
		return nil, err
	}
	if t.VID == (lcfs.VolumeID{}) {
		return nil, fail(what, errors.New("the token is older than the cluster's volume"),
			"mount the volume once, then make a new token")
	}
	if old, err := keys.LoadIdentity(filepath.Join(dir, keyFile)); err == nil && old.Volume != t.VID {
		return nil, fail(what, errors.New("it has the key of another volume"), "choose another directory")
	}
	return enrol(ctx, dir, t)
}

// useKeyDir makes a mount with --keys-from use the membership in that directory.
func (o *mountOptions) useKeyDir() error {
	what := "use the keys in " + o.keysFrom
	if o.join != "" {
		return fail(what, errors.New("--join would make other keys"), "leave out --join or --keys-from")
	}
	if err := absolute(&o.keysFrom); err != nil {
		return err
	}
	if _, err := os.Stat(filepath.Join(o.keysFrom, pki.IdentityFile)); err != nil {
		return fail(what, err, "give a directory that 'lcfs key create' has made")
	}
	given, err := loadMember(o.keysFrom)
	if err != nil {
		return err
	}
	if given.keys.Volume == (lcfs.VolumeID{}) { // the mount would make a volume, and keep its root key
		return fail(what, errors.New("the key names no volume"), "give a directory that 'lcfs key create' has made")
	}
	o.memberDir = filepath.Join(o.stateDir, given.identity.CID.String())
	if !o.fake {
		if given, err = adoptKeyDir(given, o.memberDir); err != nil {
			return fail(what, err, "choose another --state-dir")
		}
	}
	if len(o.masters) == 0 {
		o.masters = given.masters
	}
	if len(o.masters) == 0 {
		return fail(what, errors.New("the directory names no master"), "give --master HOST")
	}
	return nil
}

// adoptKeyDir makes dir a membership with the key of given. The key is a symbolic link, so that it
// does not get onto this machine's disk. dir keeps what mounts have learned since given was made:
// a renewed certificate, the last keyring and further masters.
func adoptKeyDir(given *membership, dir string) (*membership, error) {
	link, target := filepath.Join(dir, keyFile), filepath.Join(given.dir, keyFile)
	if err := disk.MkdirAll(dir); err != nil {
		return nil, err
	}
	if err := os.Symlink(target, link); err != nil && !errors.Is(err, os.ErrExist) {
		return nil, err
	}
	// Another key stays: a mount may be using it, and that mount's next worker reads dir again.
	if now, err := os.Readlink(link); err != nil {
		return nil, fmt.Errorf("%s has a key of its own", dir)
	} else if now != target {
		return nil, fmt.Errorf("%s belongs to the key %s", dir, now)
	}
	kept, err := pki.Load(dir)
	if err != nil || kept.ID != given.identity.ID ||
		kept.Cert.Leaf.NotBefore.Before(given.identity.Cert.Leaf.NotBefore) {
		if err := given.identity.Save(dir); err != nil {
			return nil, err
		}
	}
	m, err := loadMember(dir)
	if err != nil {
		return nil, err
	}
	for _, addr := range given.masters {
		if !slices.Contains(m.masters, addr) {
			m.masters = append(m.masters, addr)
		}
	}
	return m, errors.Join(m.saveMasters(m.masters), m.markJoined())
}
