package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"lcfs/pkg/disk"
)

// Top says which directory the mounts of a cluster show. Cluster.Command always acts as the
// operator and as a member of the first volume.
type Top string

// The values of Config.Top and LCFS_TEST_TOP.
const (
	FirstVolume   Top = "first" // the default
	FurtherVolume Top = "further"
	Subdir        Top = "subdir" // of a further volume
)

// chooseTop leaves the files for scripts/cluster-up.
func (c *Cluster) chooseTop(top Top) error {
	const volume = "team"
	run, subdir := filepath.Join(c.Dir, "run"), ""
	switch top = cmp.Or(Top(os.Getenv("LCFS_TEST_TOP")), top, FirstVolume); top {
	case FirstVolume:
		return nil
	case FurtherVolume:
	case Subdir:
		subdir = "some/part"
	default:
		return fmt.Errorf("LCFS_TEST_TOP cannot be %q: want first, further or subdir", top)
	}
	c.VolumeFlags = []string{"--volume", volume}
	return errors.Join(disk.MkdirAll(run), os.WriteFile(run+"/volume", []byte(volume), 0o644),
		os.WriteFile(run+"/subdir", []byte(subdir), 0o644))
}
