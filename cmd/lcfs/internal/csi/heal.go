package csi

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/treecopy"
)

// heal gives a target the open file in place of a dead or deleted one. It mounts the file over the
// old mount where it may: only that event reaches a running container that takes new mounts from
// the host. The old mount stays below until the volume is unpublished.
func (n *node) heal(t target, fd int, attributes uint64, mayCover bool) error {
	for t.mount != nil && t.mount.FSType == fsType {
		if mayCover && !showsDeleted(t.mount) && !wouldHarmContainer(t.mount, attributes) {
			// ENOENT: the kernel has dropped the name of the old directory
			if err := t.bind(fd, attributes); !errors.Is(err, unix.ENOENT) {
				n.log.Warn("the mount is new; containers without the mountPropagation HostToContainer need a restart",
					"target", t.path)
				return err
			}
		}
		err := t.unmount(unix.MNT_DETACH)
		if err == nil {
			t, err = findTarget(t.path)
		}
		if err != nil {
			return err
		}
	}
	n.log.Warn("the mount or the volume is new, so the volume is published anew; restart its containers", "target", t.path)
	return t.bind(fd, attributes)
}

// wouldHarmContainer reports whether a mount over m would appear in a container that may only read
// m, and be writable there, would lack the mapping of a container's users, or would hide another
// mount of a container. The driver sees containers only in the host's /proc.
func wouldHarmContainer(m *mountinfo.Info, attributes uint64) bool {
	_, group, isShared := strings.Cut(m.Optional, "shared:")
	if !isShared {
		return false
	}
	group, _, _ = strings.Cut(group, " ")
	isHarmed := func(c *mountinfo.Info, all []*mountinfo.Info) bool {
		place, covered := daemon.Below(c.Root, m.Root)
		tags := strings.Fields(c.Optional)
		if !covered || !slices.Contains(tags, "master:"+group) && !slices.Contains(tags, "shared:"+group) {
			return false
		}
		isHostView := strings.HasSuffix(c.Mountpoint, m.Mountpoint) // as of a service with ProtectSystem
		return attributesOf(c)&^attributes&unix.MOUNT_ATTR_RDONLY != 0 && !isHostView ||
			slices.Contains(strings.Split(c.Options, ","), "idmapped") ||
			slices.ContainsFunc(all, func(inner *mountinfo.Info) bool {
				rest, hidden := daemon.Below(filepath.Join(c.Mountpoint, place), inner.Mountpoint)
				return inner.Parent == c.ID && hidden && rest != ""
			})
	}
	processes, _ := filepath.Glob("/proc/[0-9]*") // the pattern is well-formed
	seen := map[string]bool{}
	for _, process := range processes {
		namespace, _ := os.Readlink(process + "/ns/mnt")
		if seen[namespace] && namespace != "" {
			continue
		}
		f, err := os.Open(process + "/mountinfo")
		if err != nil { // the process has ended
			continue
		}
		mounts, err := mountinfo.GetMountsFromReader(f, nil)
		f.Close()
		seen[namespace] = err == nil
		if slices.ContainsFunc(mounts, func(c *mountinfo.Info) bool { return isHarmed(c, mounts) }) {
			return true
		}
	}
	return false
}

// healSubPaths heals the kubelet's own bind mounts, one for each subPath of a pod. The kubelet
// keeps them in POD/volume-subpaths/NAME, and the target is POD/volumes/PLUGIN/NAME/mount.
func (n *node) healSubPaths(p publication, data *treecopy.Dir) error {
	t, err := findTarget(p.target)
	if err != nil || t.mount == nil {
		return err
	}
	dir := filepath.Join(t.path, "../../../../volume-subpaths", filepath.Base(filepath.Dir(t.path)))
	subPaths := slices.DeleteFunc(t.mounts, func(m *mountinfo.Info) bool {
		_, inside := daemon.Below(dir, m.Mountpoint)
		return !inside || m.FSType != fsType
	})
	for _, m := range subPaths {
		if t.needsLock(p.attributes) && deviceOf(m) == deviceOf(t.mount) && !isLocked(m) {
			if err := n.lockSubPath(m.Mountpoint, t.mount, data); err != nil {
				return fmt.Errorf("%s. The driver cannot lock a subPath: %w", onlyReading, err)
			}
			continue
		}
		if isCurrent(m, t.mount) {
			continue
		}
		// A mount over m would also appear inside an outer subPath, which the kubelet could then
		// not unmount.
		isNested := slices.ContainsFunc(subPaths, func(outer *mountinfo.Info) bool {
			rest, inside := daemon.Below(outer.Root, m.Root)
			return inside && rest != ""
		})
		if err := n.healSubPath(m.Mountpoint, t.mount, data, !isNested); err != nil {
			n.log.Warn("a subPath stays dead; delete its pod", "id", p.id, "err", err)
		}
	}
	return nil
}

// lockSubPath replaces a subPath that is older than the lock of its volume, as addLock does. It
// fails only if the old mount stays. The kubelet makes a missing one from the locked target.
func (n *node) lockSubPath(path string, volume *mountinfo.Info, data *treecopy.Dir) error {
	t, err := findTarget(path) // the change of another subPath may have reached this one
	if err != nil || t.mount == nil || isLocked(t.mount) {
		return err
	}
	if err := t.unmount(unix.MNT_DETACH); err != nil {
		return err
	}
	fd, err := openSubPath(t.mount, volume, data)
	if err == nil {
		defer unix.Close(fd)
		err = t.bind(fd, attributesOf(t.mount)|attributesOf(volume))
	}
	if err != nil {
		n.log.Warn("a subPath without a lock is unmounted, and has no successor", "target", t.path, "err", err)
	}
	return nil
}

// isCurrent reports whether a container can start with a subPath. Another machine may have replaced
// its file, as editors do.
func isCurrent(subPath, volume *mountinfo.Info) bool {
	return deviceOf(subPath) == deviceOf(volume) && (!showsDeleted(subPath) || showsDeleted(volume))
}

// healSubPath heals the mount at path, unless it is healed. volume is the mount of data.
func (n *node) healSubPath(path string, volume *mountinfo.Info, data *treecopy.Dir, mayCover bool) error {
	t, err := findTarget(path)
	if err != nil || t.mount == nil || isCurrent(t.mount, volume) {
		return err
	}
	fd, err := openSubPath(t.mount, volume, data)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return n.heal(t, fd, attributesOf(t.mount)|attributesOf(volume), mayCover)
}

// openSubPath opens the file that now has the name of the subPath m. volume is the mount of data.
func openSubPath(m, volume *mountinfo.Info, data *treecopy.Dir) (fd int, err error) {
	name, inside := daemon.Below(volume.Root, strings.TrimSuffix(m.Root, "//deleted"))
	if !inside {
		return 0, errors.New(m.Mountpoint + " shows no part of the volume")
	}
	// the pod may have put a symbolic link in the place of its subPath
	fd, err = unix.Openat2(data.Fd(), "./"+name, &unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC,
		Resolve: unix.RESOLVE_BENEATH | unix.RESOLVE_NO_SYMLINKS | unix.RESOLVE_NO_XDEV})
	return fd, pathError("open", filepath.Join(data.Path, name), err)
}
