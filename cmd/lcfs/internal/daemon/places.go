package daemon

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// place is an entry of the kernel's mount table. The device distinguishes successive mounts at the
// same point.
type place struct {
	id, point, device string
	kind, source      string
	options           string // of the filesystem; user_id is the user who mounted it
	root              string // the filesystem's directory that point shows; "/" unless it is a bind mount
}

// listPlaces lists the mounts of one filesystem type, or all mounts if kind is "". A mount comes
// after the mount that it covers.
func listPlaces(kind string) []place { return listPlacesOf("/proc/self", kind) }

// listPlacesOf is listPlaces for the process with this directory in /proc. It reads fields 1, 3 to
// 5 and, after "-", 1 to 3 of mountinfo, proc(5).
func listPlacesOf(process, kind string) []place {
	b, err := os.ReadFile(process + "/mountinfo")
	if err != nil {
		return nil
	}
	var list []place
	unescape := strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`, `\043`, "#")
	for line := range strings.Lines(string(b)) {
		where, source, _ := strings.Cut(line, " - ")
		if f := strings.Fields(where); len(f) > 4 && (kind == "" || strings.HasPrefix(source, kind+" ")) {
			of := strings.Fields(source)
			list = append(list, place{f[0], unescape.Replace(f[4]), f[2], of[0], unescape.Replace(of[1]),
				of[len(of)-1], unescape.Replace(f[3])})
		}
	}
	return list
}

// automount is the filesystem type of a directory whose first access triggers a mount.
const automount = "autofs"

// Mounted reports whether any filesystem is mounted at dir.
func Mounted(dir string) bool {
	return slices.ContainsFunc(listPlaces(""), func(m place) bool { return m.point == dir && m.kind != automount })
}

// Automounted reports whether dir is an autofs mount point, whose first access triggers a mount.
func Automounted(dir string) bool {
	return slices.ContainsFunc(listPlaces(automount), func(m place) bool { return m.point == dir })
}

// Source returns the source of the lcfs mount at point, as in /proc/mounts.
func Source(point string) (source string) {
	for _, m := range listPlaces("fuse.lcfs") {
		if m.point == point {
			source = m.source
		}
	}
	return source
}

// Places lists the lcfs mount points of all users.
func Places() (points []string) {
	for _, m := range listPlaces("fuse.lcfs") {
		points = append(points, m.point)
	}
	return points
}

// Points returns the lcfs mount points, each with the id of the user who mounted it.
func Points() map[string]int {
	all := map[string]int{}
	for _, m := range listPlaces("fuse.lcfs") {
		for option := range strings.SplitSeq(m.options, ",") {
			if id, ok := strings.CutPrefix(option, "user_id="); ok {
				all[m.point], _ = strconv.Atoi(id)
			}
		}
	}
	return all
}

const maxLinks = 40 // symbolic links in one path, as in Linux

// findPlace returns the lcfs mount, of any user, that contains path, and the path relative to that
// mount. at.point is "" if there is no such mount. find does not follow a symbolic link inside a
// mount, because the mount may hang.
func findPlace(path string) (at place, below string, err error) {
	real, err := filepath.Abs(path)
	for range maxLinks {
		if dir, err := filepath.EvalSymlinks(filepath.Dir(real)); err == nil {
			real = filepath.Join(dir, filepath.Base(real))
		}
		for _, m := range listPlaces("fuse.lcfs") {
			if rest, ok := strings.CutPrefix(real+"/", strings.TrimSuffix(m.point, "/")+"/"); ok &&
				len(m.point) >= len(at.point) {
				at, below = m, strings.TrimSuffix(rest, "/")
			}
		}
		if at.point != "" {
			break
		}
		target, err := os.Readlink(real)
		if err != nil {
			break
		}
		if !filepath.IsAbs(target) {
			target = filepath.Join(filepath.Dir(real), target)
		}
		real = target
	}
	return at, below, err
}

// MountOf returns the lcfs mount, of any user, that contains path, and the path relative to that
// mount. path need not exist. The error is ErrNotMounted if no mount contains path.
func MountOf(path string) (mount, below string, err error) {
	at, below, err := findPlace(path)
	if err == nil && at.point == "" {
		err = ErrNotMounted
	}
	return at.point, below, err
}

// Bound reports whether path is a bind mount (mount --bind) of a part of an lcfs mount. Only the
// kernel knows of bind mounts; the process behind the mount does not.
func Bound(ctx context.Context, path string) bool {
	at, below, err := findPlace(path)
	if err != nil || at.point == "" || below != "" || findProcessServing(ctx, at) != nil {
		return false
	}
	return len(findProcesses(ctx, "*", func(c *Client) bool { return slices.Contains(c.Devices, at.device) })) > 0
}

// RemoveDead unmounts the mount at path if its process has died, and reports whether it did.
func RemoveDead(ctx context.Context, path string) bool {
	freeKilledHolders() // their mounts may have left the mount table
	at, below, err := findPlace(path)
	if err != nil || at.point == "" || below != "" || findProcessServing(ctx, at) != nil {
		// a live mount may be waiting for its masters, and then statfs would hang
		return false
	}
	return detachIfDead(at.point)
}

// WorkingDir returns the working directory, or "". Unlike os.Getwd it asks no filesystem, so it
// also returns in a mount whose masters are gone.
func WorkingDir() string {
	dir, _ := unix.Getwd()
	return dir
}

// MountAround returns the lcfs mount point that is path or one of its parents, or "". It compares
// only the names.
func MountAround(path string) (point string) {
	for _, p := range Places() {
		if len(p) > len(point) && strings.HasPrefix(path+"/", strings.TrimSuffix(p, "/")+"/") {
			point = p
		}
	}
	return point
}

// ListTops returns, for each lcfs mount of any user, the first point that shows all of it.
func ListTops() (points []string) {
	isListed := map[string]bool{}
	for _, m := range listPlaces("fuse.lcfs") {
		if m.root == "/" && !isListed[m.device] {
			isListed[m.device], points = true, append(points, m.point)
		}
	}
	return points
}

// FindTop returns a point that shows all of the lcfs mount that contains path. Unlike MountOf, it
// looks up no name in such a mount. The errors are ErrNotMounted and ErrOnlyBound.
func FindTop(path string) (point string, err error) {
	if !filepath.IsAbs(path) {
		path = filepath.Join(WorkingDir(), path)
	}
	path = filepath.Clean(path)
	for links := 0; MountAround(path) == ""; links++ {
		next, found := followFirstLink(path)
		if !found || links == maxLinks {
			return "", ErrNotMounted
		}
		path = next
	}
	var around place
	all, point := listPlaces("fuse.lcfs"), MountAround(path)
	for _, m := range all {
		if m.point == point {
			around = m
		}
	}
	for _, m := range slices.Concat([]place{around}, all) {
		if m.device == around.device && m.root == "/" {
			return m.point, nil
		}
	}
	return "", ErrOnlyBound
}

// followFirstLink replaces the first symbolic link in a clean, absolute path by its target.
func followFirstLink(path string) (next string, found bool) {
	dir, names := "/", strings.Split(path, "/")
	for i, name := range names {
		if target, err := os.Readlink(filepath.Join(dir, name)); err == nil {
			if filepath.IsAbs(target) {
				dir = "/"
			}
			return filepath.Join(dir, target, filepath.Join(names[i+1:]...)), true
		}
		dir = filepath.Join(dir, name)
	}
	return "", false
}
