package keys

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
)

// LastSeen reads the copy of a volume's last keyring that Keep has stored. It returns nil if there
// is no copy, or a copy of another volume. An error means that the copy is damaged or unreadable.
func LastSeen(path string, volume lcfs.VolumeID) (*Keyring, error) {
	const op = "read last keyring"
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, lcfs.E(op, ioKind(err), err)
	}
	k, err := ParseKeyring(b)
	if err == nil && k.vid != volume {
		return nil, nil
	}
	if err == nil {
		err = k.Verify(volume, 0, 0)
	}
	if err != nil {
		return nil, lcfs.E(op, lcfs.KindOf(err), err)
	}
	return k, nil
}

// Keep stores a copy of a verified keyring at path. Processes share the file, so Keep leaves a
// later keyring in place.
func (k *Keyring) Keep(path string) error {
	const op = "keep last keyring"
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return lcfs.E(op, ioKind(err), err)
	}
	defer disk.Unlock(dir)
	if err := unix.Flock(int(dir.Fd()), unix.LOCK_EX); err != nil {
		return lcfs.E(op, lcfs.IO, err)
	}
	if last, err := LastSeen(path, k.vid); err == nil && last != nil && !last.before(k) {
		return nil
	}
	if err := disk.Replace(path, k.raw); err != nil {
		return lcfs.E(op, ioKind(err), err)
	}
	return nil
}

func (k *Keyring) before(other *Keyring) bool {
	return k.generation < other.generation || k.generation == other.generation && k.serial < other.serial
}
