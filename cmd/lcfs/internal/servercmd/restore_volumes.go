package servercmd

import (
	"strings"

	"lcfs/cmd/lcfs/internal/cli"
)

// restoredVolume is a further volume in a backup or an offsite copy.
type restoredVolume struct {
	Name     string `json:"name"`
	HasOwner bool   `json:"has_owner"`
}

const (
	joinVolumeAgain = `  lcfs token create --volume NAME     # on a master, for the owner and each member
  lcfs mount --volume NAME --join - MOUNTPOINT     # the owner first; machines keep their keys
  lcfs key restore --volume NAME FILE     # the owner, if only the recovery copy is left
`
	publishKeyring = `  lcfs key publish --volume NAME     # the owner; until then, removed members are back
A volume that was created later is missing, and one that was destroyed later is back. See docs/16-volumes.md.
`
)

// describeVolumes lists the restored volumes, with the commands that they need.
func describeVolumes(volumes []restoredVolume, newCluster bool) string {
	if len(volumes) == 0 {
		return ""
	}
	var text strings.Builder
	text.WriteString("\nThese further volumes are restored, too:\n")
	for _, v := range volumes {
		if text.WriteString("  " + cli.Escape(v.Name)); !v.HasOwner {
			text.WriteString(" (empty and without an owner: it had not been mounted yet)")
		}
		text.WriteString("\n")
	}
	if text.WriteString("Once the cluster runs, each volume with an owner needs:\n"); newCluster {
		text.WriteString(joinVolumeAgain)
	}
	return text.String() + publishKeyring
}
