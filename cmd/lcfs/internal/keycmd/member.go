package keycmd

import (
	"path/filepath"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/process"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/fs"
)

// memberFlags holds the flags of a command that opens a session without a mount.
type memberFlags struct {
	stateDir, volume string
	masters          []string
	passphrase       membership.Passphrase
}

func (f *memberFlags) declare(cmd *cobra.Command) {
	settings.DeclareStateDir(cmd, &f.stateDir)
	settings.DeclareVolume(cmd, &f.volume)
	settings.DeclareMasters(cmd, &f.masters)
	f.passphrase.Declare(cmd)
}

// loadConfig returns the membership that the flags choose, and the settings for its session.
func (f *memberFlags) loadConfig(cmd *cobra.Command) (*membership.Membership, fs.Config, error) {
	ctx, cancel := cli.WithPatience(cmd.Context())
	defer cancel()
	m, err := membership.Find(ctx, f.stateDir, f.masters)
	if err != nil {
		return nil, fs.Config{}, err
	}
	if len(f.masters) == 0 {
		f.masters = m.Masters
	}
	key, err := f.passphrase.OpenKey(cmd.Context(), m.KeyPath())
	return m, fs.Config{Masters: f.masters, Identity: m.Identity, Keys: key, Name: cli.NameOf(cmd),
		LastKeyring: filepath.Join(m.Dir, membership.KeyringFile), Log: process.NewLog(cmd)}, err
}
