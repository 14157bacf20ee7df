package lcfs

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// VolumeNumber names a volume within its cluster. The number of a further volume is that of the
// range of inode numbers which begins with its root, and so is never used again.
type VolumeNumber uint32

// FirstVolume is the volume that every cluster has.
const FirstVolume VolumeNumber = 0

// MaxVolumes is the greatest number of further volumes that a cluster has at one time.
const MaxVolumes = 1000

// InoRange is the size of a range of inode numbers. A whole range belongs to one volume.
const InoRange = 4096

// Root returns the number of the volume's root directory.
func (n VolumeNumber) Root() Ino { return max(RootIno, Ino(n)*InoRange) }

const volumeClientPrefix = "client-v"

// ClientPrefix returns the beginning of the names of a further volume's clients.
func (n VolumeNumber) ClientPrefix() string { return fmt.Sprintf("%s%d-", volumeClientPrefix, n) }

// VolumeOfClient returns the volume for which a client has its certificate. Only the masters choose
// the names of clients.
func VolumeOfClient(name string) VolumeNumber {
	rest, further := strings.CutPrefix(name, volumeClientPrefix)
	if !further {
		return FirstVolume
	}
	digits, _, _ := strings.Cut(rest, "-")
	n, _ := strconv.ParseUint(digits, 10, 32)
	return VolumeNumber(n)
}

var volumeName = regexp.MustCompile(`^[a-z0-9][a-z0-9_-]{0,62}$`)

// ParseVolumeName reads the name of a further volume, in either case and with spaces around it.
// Kind Invalid.
func ParseVolumeName(s string) (string, error) {
	name := strings.ToLower(strings.TrimSpace(s))
	if !volumeName.MatchString(name) {
		return "", Errorf("read the volume's name", Invalid, "%.80q is no name for a volume", s).
			WithRemedy("use 1 to 63 of a-z, 0-9, '-' and '_', and begin with a letter or a digit")
	}
	return name, nil
}
