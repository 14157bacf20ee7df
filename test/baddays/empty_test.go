package baddays

import (
	"os"
	"path/filepath"
	"strings"

	"lcfs/test/cluster"
)

// listEmptyCells has the days on which a part is empty at its start, because its drive is not
// mounted. No process may write to the bare mount point.
func listEmptyCells() []cell {
	const missing, remedy = secondDisk + " of " + victim + " is missing", "mount that disk or an empty one"
	const dead, empty = "PART is dead", " is empty at its start"
	remount := onAllDrives((*drive).mountOnEmpty)
	return []cell{
		{"the leader" + empty, chooseLeader, startInVain, dead, "start it", remount},
		{"a follower" + empty, chooseFollower, startInVain, dead, "start it", remount},
		{"a chunkserver" + empty, choose(victim), startInVain, dead, "start it", remount},
		{"a data disk" + empty + " and comes back", choose(secondDisk), startWithoutDisk, missing, remedy,
			whileStopped((*drive).mountOnEmpty)},
		{"a data disk" + empty + " and gives way to a new one", choose(secondDisk), startWithoutDisk, missing, remedy,
			whileStopped(func(d *drive) { d.format(); d.mountOnEmpty() })},
	}
}

// startInVain starts a server without any of its drives. The start must fail.
func startInVain(r *rig, server string) {
	r.End(server)
	onAllDrives((*drive).unmount)(r, server)
	args := []string{"master", "--data-dir", r.pathOf(server)}
	if server == victim {
		args = []string{"chunkserver", "--disk", r.pathOf(victim), "--disk", r.pathOf(secondDisk)}
	}
	out, err := r.Command(append(args, "--listen", cluster.FreeAddress(), "--gossip=", "--http=")...).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "mount its disk") {
		r.Fatalf("the start ends with %v: %s", err, out)
	}
}

func startWithoutDisk(r *rig, disk string) {
	whileStopped((*drive).unmount)(r, disk)
	flags := "--disk-wait=1s\n--disk=" + r.pathOf(victim) + "\n--disk=" + r.pathOf(disk) + "\n"
	r.Must(os.WriteFile(filepath.Join(r.Dir, "run", victim+".disks"), []byte(flags), 0o644))
	r.start()
}

// mountOnEmpty mounts the drive, unless that would hide files.
func (d *drive) mountOnEmpty() {
	if found, err := os.ReadDir(d.dir); err != nil || len(found) > 0 {
		d.t.Fatalf("the bare mount point has %v: %v", found, err)
	}
	d.mount()
}
