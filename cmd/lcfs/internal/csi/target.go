package csi

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/treecopy"
	"lcfs/pkg/lcfs"
)

// target is the place where a volume is published, as the mount table shows it.
type target struct {
	path   string          // its directories are no symbolic links
	mount  *mountinfo.Info // the uppermost one at path, or nil
	mounts []*mountinfo.Info
}

func checkTarget(id, path string) error {
	switch {
	case id == "":
		return missingFieldError("volume_id")
	case path == "":
		return missingFieldError("target_path")
	case !filepath.IsAbs(path) || len(path) >= unix.PathMax || strings.ContainsRune(path, 0):
		return invalidArgument("target_path must be an absolute path of less than %d bytes", unix.PathMax)
	}
	return nil
}

// findTarget does not touch path itself, where a dead mount may be.
func findTarget(path string) (t target, err error) {
	path = filepath.Clean(path)
	dir, err := filepath.EvalSymlinks(filepath.Dir(path))
	if err != nil {
		return t, err
	}
	t.path = filepath.Join(dir, filepath.Base(path))
	t.mounts, err = mountinfo.GetMounts(nil)
	for _, m := range t.mounts {
		if m.Mountpoint == t.path {
			t.mount = m
		}
	}
	return t, err
}

// shows reports whether the target has a bind mount of a volume, or of its existing directory.
func (t target) shows(id string) bool {
	return t.mount != nil && (showsVolume(t.mount, id) || t.mount.FSType == fsType && hasMark(t.path, id))
}

// showsVolume reports whether m is a bind mount of an entry. The entry may have been deleted.
func showsVolume(m *mountinfo.Info, id string) bool {
	entry, ok := strings.CutSuffix(strings.TrimSuffix(m.Root, "//deleted"), "/"+dataName)
	in, name := folder(filepath.Base(filepath.Dir(entry))), filepath.Base(entry)
	return ok && m.FSType == fsType && validID(id) &&
		(in == volumes && name == id || in == trash && strings.HasPrefix(name, id+"."))
}

// showsDeleted reports whether this machine knows that the volume behind m has been deleted.
func showsDeleted(m *mountinfo.Info) bool {
	return strings.HasSuffix(m.Root, "//deleted") || filepath.Base(filepath.Dir(filepath.Dir(m.Root))) == string(trash)
}

// findOtherTarget returns a place where the volume is published, or "".
func (t target) findOtherTarget(id string) string {
	for _, m := range t.mounts {
		if (target{path: m.Mountpoint, mount: m}).shows(id) && !showsDeleted(m) {
			return m.Mountpoint
		}
	}
	return ""
}

func attributesOf(m *mountinfo.Info) (attributes uint64) {
	for option := range strings.SplitSeq(m.Options, ",") {
		attributes |= mountFlags[option]
	}
	return attributes
}

// enclosingMountAttributes returns the attributes of the mount through which d was opened. A bind
// mount inherits them.
func enclosingMountAttributes(d *treecopy.Dir) (uint64, error) {
	var st unix.Statx_t
	if err := unix.Statx(d.Fd(), "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, unix.STATX_MNT_ID, &st); err != nil {
		return 0, pathError("stat", d.Path, err)
	}
	found, err := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) {
		return uint64(m.ID) != st.Mnt_id, false
	})
	if err != nil || len(found) == 0 {
		return 0, errors.Join(err, fmt.Errorf("the mount table lacks the mount of %s", d.Path))
	}
	return attributesOf(found[0]), nil
}

// bind mounts an open file at the target. The mount has its attributes before it appears: a later
// remount would not reach the copies in other mount namespaces, and the driver may die in between.
func (t target) bind(fd int, attributes uint64) error {
	return t.prepareMount(fd, attributes, t.attach)
}

// prepareMount makes a detached mount of an open file, and lends it to use.
func (t target) prepareMount(fd int, attributes uint64, use func(tree int) error) error {
	lock := attributes&lockedReadOnly != 0
	if lock {
		attributes = attributes&^lockedReadOnly | unix.MOUNT_ATTR_RDONLY
	}
	tree, err := unix.OpenTree(fd, "", unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_EMPTY_PATH)
	if err == nil {
		defer unix.Close(tree)
		// private, so that a mount inside the volume does not appear in the node's mount
		err = unix.MountSetattr(tree, "", unix.AT_EMPTY_PATH,
			&unix.MountAttr{Attr_set: attributes, Propagation: unix.MS_PRIVATE})
	}
	if err == unix.ENOSYS || err == unix.EPERM {
		err = lcfs.WithRemedy(err, "a node needs Linux 5.12, and the driver root with CAP_SYS_ADMIN")
	}
	if err != nil {
		return pathError("prepare the mount at", t.path, err)
	}
	if err := os.Mkdir(t.path, 0o750); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	if lock {
		if tree, err = lockAttributes(tree, t.path); err != nil {
			return fmt.Errorf("%s. The driver cannot lock the mount, for which it needs user namespaces and ptrace: %w",
				onlyReading, err)
		}
		defer unix.Close(tree)
	}
	return use(tree)
}

func (t target) attach(tree int) error {
	return pathError("mount at", t.path, unix.MoveMount(tree, "", unix.AT_FDCWD, t.path, unix.MOVE_MOUNT_F_EMPTY_PATH))
}

func (t target) unmount(flags int) error {
	return pathError("unmount", t.path, unix.Unmount(t.path, flags|unix.UMOUNT_NOFOLLOW))
}
