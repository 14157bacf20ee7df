package keydir

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"lcfs/pkg/disk"
)

// The files beside pki.IdentityFile.
const (
	KeyFile     = "volume.key" // this machine's keys for the volume
	KeyringFile = "keyring"    // the last keyring that this machine saw
	UnsentDir   = "unsent"     // changes that mounts have not sent before their end
	mastersFile = "masters"
)

// ReadMasters returns the masters' addresses, or none if dir has no record of them.
func ReadMasters(dir string) ([]string, error) {
	b, err := disk.ReadSmall(filepath.Join(dir, mastersFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return strings.Fields(string(b)), err
}

// SaveMasters records the masters' addresses, if they have changed.
func SaveMasters(dir string, masters []string) error {
	old, _ := ReadMasters(dir) // an unreadable file is replaced
	if slices.Sort(old); slices.Equal(slices.Sorted(slices.Values(masters)), old) {
		return nil
	}
	return disk.Replace(filepath.Join(dir, mastersFile), []byte(strings.Join(masters, "\n")+"\n"))
}
