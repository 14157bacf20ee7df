package main

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"lcfs/cmd/lcfs/internal/daemon"
)

// notMounted returns the error for a path outside all mounts. The error lists the mounts.
func notMounted(path string) error {
	remedy := "nor anywhere else: 'lcfs mount --help' says how to mount"
	if points := slices.Sorted(maps.Keys(daemon.Points())); len(points) > 0 {
		remedy = "it has mounted " + strings.Join(points, ", ")
	}
	return fail(path, daemon.ErrNotMounted, remedy)
}

// silent returns the error for a mount whose process does not answer this user.
func silent(path, mount string) error {
	if owner, ok := daemon.Points()[mount]; ok && owner != os.Geteuid() {
		return fail(path, fmt.Errorf("%s has mounted %s", nameOf(owner), mount), "run this as "+nameOf(owner))
	}
	return fail(path, errors.New("the process behind "+mount+" does not answer"),
		"see its log, which says why a takeover fails; if the holder has died too, "+quoteCommand("lcfs umount", mount)+
			" removes the dead mount")
}

// reportCopies names the copies that keep a mount's process alive after the unmount at path.
func reportCopies(w io.Writer, path string, copies []daemon.Copy) {
	if len(copies) == 0 {
		return
	}
	fmt.Fprintf(w, "lcfs: %s is unmounted, and the servers have all data. The files stay in use elsewhere, "+
		"and the mount's process runs until these copies of the mount are gone:\n", path)
	for _, c := range copies {
		if c.PID == 0 {
			fmt.Fprintf(w, "  %q, a bind mount: unmount it, too\n", c.Point)
		} else {
			fmt.Fprintf(w, "  %q in the mount namespace of process %d (%q): stop that container or program\n",
				c.Point, c.PID, c.Program)
		}
	}
}
