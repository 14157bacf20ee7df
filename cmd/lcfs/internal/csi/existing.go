package csi

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/treecopy"
	"lcfs/fs"
	"lcfs/pkg/lcfs"
)

// A volume whose context has pathKey is an existing directory of the mount. Only nodes know of it:
// the controller finds no entry for its id, and so cannot delete it.

const pathKey = "path"

// Allowed lists the directories in which a volume may name an existing directory. Each path begins
// at the top of the mount. The innermost directory decides, and Read wins a tie.
type Allowed struct{ Write, Read []string }

// Clean returns the paths in the form that a Config needs. It drops empty ones.
func (a Allowed) Clean() (clean Allowed, err error) {
	cleanAll := func(given []string) (paths []string) {
		for _, text := range given {
			if strings.TrimSpace(text) != "" {
				path, bad := cleanPath(text)
				paths, err = append(paths, path), errors.Join(err, bad)
			}
		}
		return paths
	}
	clean = Allowed{cleanAll(a.Write), cleanAll(a.Read)}
	return clean, err
}

// cleanPath returns a path that begins with a slash.
func cleanPath(text string) (string, error) {
	path := strings.TrimSpace(text)
	if path == "" || len(path) >= unix.PathMax || strings.ContainsRune(path, 0) ||
		slices.Contains(strings.Split(path, "/"), "..") {
		return "", fmt.Errorf("the path cannot be %.200q; want one from the top of the mount, without '..'", text)
	}
	return filepath.Clean("/" + path), nil
}

// checkPath returns the clean form of a volume's path, if the administrator allows it.
func (a Allowed) checkPath(text string) (path string, onlyReads bool, err error) {
	if path, err = cleanPath(text); err != nil {
		return "", false, invalidArgument("%v", err)
	}
	innermost := func(dirs []string) (length int) {
		for _, dir := range dirs {
			if _, ok := daemon.Below(dir, path); ok {
				length = max(length, len(dir))
			}
		}
		return length
	}
	write, read := innermost(a.Write), innermost(a.Read)
	if write == 0 && read == 0 {
		return "", false, status.Errorf(codes.PermissionDenied, "%.200q lies in no directory that the driver allows; "+
			"add it to --allow or --allow-read of the nodes' driver", path)
	}
	return path, read >= write, nil
}

const onlyReading = "the driver allows only reading here; set 'readOnly: true' in the pod's persistentVolumeClaim"

// warnOnce refuses the first request for a locked mount, so that the pod's events name the remedy:
// some runtimes start no container with such a mount. It never refuses a volume twice in a row,
// even for another pod: the kubelet would double the delay of the node's pods with this volume.
func (n *node) warnOnce(p publication) error {
	if p.attributes&lockedReadOnly == 0 || needsUnpublishing(p) {
		return nil
	}
	if _, warned := n.warned.LoadAndDelete(p.id); warned {
		return nil
	}
	n.warned.Store(p.id, true)
	return status.Error(codes.PermissionDenied, onlyReading+". Without it, the volume is read-only, or no container starts")
}

// openExisting opens the directory of a publication. It refuses every path to the driver's entries.
func (n *node) openExisting(p publication) (*treecopy.Dir, error) {
	top, own, device, err := n.store.findTop()
	if err != nil {
		return nil, err
	}
	// A pod keeps its directory, whatever has become of the path: a restarted kubelet starts no
	// container until this request has succeeded.
	if t, err := findTarget(p.target); err == nil && t.shows(p.id) && deviceOf(t.mount) == device {
		if d, err := treecopy.Open(t.path); !isGone(err) {
			return d, err
		}
	}
	path, _, err := n.allowed.checkPath(p.path)
	if err != nil {
		return nil, err
	}
	_, inside := daemon.Below(own, path)
	if _, around := daemon.Below(path, own); inside || around {
		return nil, status.Errorf(codes.PermissionDenied, "%.200q overlaps with %s, which has the claims", path, own)
	}
	root, err := treecopy.Open(top)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	d, err := openBelow(root, strings.Split(path[1:], "/")...)
	switch {
	case errors.Is(err, unix.ENOENT):
		return nil, status.Errorf(codes.NotFound, "the lcfs volume has no directory %.200q", path)
	case errors.Is(err, unix.ENOTDIR), errors.Is(err, unix.ELOOP):
		return nil, invalidArgument("%.200q leads through a symbolic link, or a file that is no directory", path)
	case err != nil:
		return nil, err
	}
	st, err := stat(d)
	if err == nil && (st.Dev != device || fs.InSnapshots(lcfs.Ino(st.Ino))) {
		err = invalidArgument("%.200q leads into another mount, or into the snapshots", path)
	}
	if err != nil {
		d.Close()
		return nil, err
	}
	return d, nil
}

// isGone reports whether a directory of a mount cannot be opened because it has been deleted.
func isGone(err error) bool { return errors.Is(err, unix.ESTALE) || errors.Is(err, unix.ENOENT) }

// showsGone reports whether the directory of a target has been deleted.
func (t target) showsGone() bool {
	d, err := treecopy.Open(t.path)
	if err == nil {
		d.Close()
	}
	return isGone(err)
}

// findTop returns the point and the device of the store's mount, and the store's path in it.
func (s store) findTop() (top, own string, device uint64, err error) {
	d, exists, err := s.openDirOrParent()
	if err != nil {
		return "", "", 0, err
	}
	defer d.Close()
	st, err := stat(d)
	if err != nil {
		return "", "", 0, err
	}
	dir, err := filepath.EvalSymlinks(d.Path)
	if top = daemon.MountAround(dir); err == nil && top == "" {
		err = daemon.ErrNotMounted
	}
	if !exists {
		dir = filepath.Join(dir, filepath.Base(s.dir))
	}
	below, _ := daemon.Below(top, dir)
	return top, "/" + below, st.Dev, err
}

// The mount table cannot say which volume an existing directory is, and the request to unpublish
// has only the id. So a file beside the target, its mark, holds the id while the mount is there.
const markSuffix = ".lcfs"

func writeMark(target, id string) error { return os.WriteFile(target+markSuffix, []byte(id), 0o600) }

func hasMark(target, id string) bool {
	f, err := os.OpenFile(target+markSuffix, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	text := make([]byte, len(id)+1)
	n, _ := f.Read(text)
	return string(text[:n]) == id
}

// removeMark also removes a mark that a crash has left empty.
func removeMark(target, id string) error {
	if !hasMark(target, id) && !hasMark(target, "") {
		return nil
	}
	return os.Remove(target + markSuffix)
}
