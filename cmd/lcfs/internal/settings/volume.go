package settings

import (
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/pkg/lcfs"
)

// volumesDir lies in the state directory, and has a state directory for each further volume.
const volumesDir = "volumes"

// DeclareVolume declares --volume for a command that acts as a member of a volume. With that flag,
// Configure points --state-dir at the volume's own state directory.
func DeclareVolume(cmd *cobra.Command, to *string) {
	cmd.Flags().Var(volumeName{to}, "volume", "the further volume to use, instead of the cluster's first one")
}

type volumeName struct{ to *string }

func (v volumeName) String() string { return *v.to }
func (v volumeName) Type() string   { return "NAME" }

func (v volumeName) Set(s string) (err error) {
	if *v.to, err = lcfs.ParseVolumeName(s); err != nil {
		return errors.New(lcfs.RemedyOf(err))
	}
	return nil
}

// VolumeFlag returns the flag of DeclareVolume, or nil. The --volume of an operator's command is
// another flag.
func VolumeFlag(cmd *cobra.Command) *pflag.Flag {
	if f := cmd.Flags().Lookup("volume"); f != nil {
		if _, is := f.Value.(volumeName); is {
			return f
		}
	}
	return nil
}

// VolumeOf returns the further volume as whose member cmd acts, or "".
func VolumeOf(cmd *cobra.Command) string {
	if f := VolumeFlag(cmd); f != nil {
		return f.Value.String()
	}
	return ""
}

func enterVolumeDir(cmd *cobra.Command) error {
	f, name := cmd.Flags().Lookup("state-dir"), VolumeOf(cmd)
	if f == nil || name == "" {
		return nil
	}
	return f.Value.Set(VolumeDir(f.Value.String(), name))
}

// VolumeDir returns the state directory of a further volume. stateDir may be that one already.
func VolumeDir(stateDir, name string) string {
	if base, has := SplitVolumeDir(stateDir); has == name {
		stateDir = base
	}
	return filepath.Join(stateDir, volumesDir, name)
}

// SplitVolumeDir undoes VolumeDir. For any other path, it returns dir and "".
func SplitVolumeDir(dir string) (stateDir, name string) {
	parent := filepath.Dir(filepath.Clean(dir))
	if name, _ = lcfs.ParseVolumeName(filepath.Base(dir)); name != filepath.Base(dir) ||
		filepath.Base(parent) != volumesDir {
		return dir, ""
	}
	return filepath.Dir(parent), name
}

// ListVolumes returns the names of the further volumes that this machine has joined.
func ListVolumes(stateDir string) (names []string) {
	entries, _ := os.ReadDir(filepath.Join(stateDir, volumesDir))
	for _, e := range entries {
		dir := filepath.Join(stateDir, volumesDir, e.Name())
		if _, name := SplitVolumeDir(dir); name != "" && len(ListMembershipDirs(dir)) > 0 {
			names = append(names, name)
		}
	}
	return names
}

// SuggestVolume returns the remedy for a command that has found nothing in stateDir because
// --volume is missing or mistyped, or "".
func SuggestVolume(stateDir string) string {
	if names := ListVolumes(stateDir); len(names) > 0 {
		return "add --volume " + strings.Join(names, " or --volume ")
	}
	base, name := SplitVolumeDir(stateDir)
	if meant := cli.NearestWord(name, ListVolumes(base)); meant != "" && meant != name {
		return "did you mean --volume " + meant + "?"
	}
	return ""
}
