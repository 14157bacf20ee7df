package csi

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"strings"
	"sync"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sync/singleflight"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"lcfs/cmd/lcfs/internal/treecopy"
	"lcfs/pkg/disk"
)

// node is the service that publishes volumes on this machine. Its state is the kernel's mount
// table, and the marks of existing.go.
type node struct {
	spec.UnimplementedNodeServer
	id    string
	store store
	log   *slog.Logger

	policy  GroupPolicy // as in Config
	allowed Allowed

	targets claims // by path
	writers claims // by volume, for the access mode with a single writer

	// These keep a mount that hangs from using up maxCalls. Both are by path.
	opening, reading claims

	walks  groupWalks
	warned sync.Map           // of the volumes that warnOnce has just refused
	checks singleflight.Group // of the mount's health
}

func (n *node) NodeGetInfo(context.Context, *spec.NodeGetInfoRequest) (*spec.NodeGetInfoResponse, error) {
	return &spec.NodeGetInfoResponse{NodeId: n.id}, nil
}

func (n *node) NodeGetCapabilities(context.Context,
	*spec.NodeGetCapabilitiesRequest) (*spec.NodeGetCapabilitiesResponse, error) {
	answer := &spec.NodeGetCapabilitiesResponse{}
	for _, t := range []spec.NodeServiceCapability_RPC_Type{spec.NodeServiceCapability_RPC_GET_VOLUME_STATS,
		spec.NodeServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER, spec.NodeServiceCapability_RPC_VOLUME_MOUNT_GROUP} {
		answer.Capabilities = append(answer.Capabilities, &spec.NodeServiceCapability{
			Type: &spec.NodeServiceCapability_Rpc{Rpc: &spec.NodeServiceCapability_RPC{Type: t}}})
	}
	return answer, nil
}

// publication is a request to publish a volume.
type publication struct {
	id, target string
	exists     bool   // the volume is the existing directory at path, and no entry
	path       string // as in the request
	attributes uint64 // of the bind mount
	alone      bool   // the access mode has a single writer
	group      uint32 // gets the files; may be noGroup
	policy     GroupPolicy
}

func (n *node) parsePublication(r *spec.NodePublishVolumeRequest) (p publication, err error) {
	p.id, p.target = r.VolumeId, r.TargetPath
	if err := checkTarget(p.id, p.target); err != nil {
		return p, err
	}
	if attributes, repeated := findKubeletsAttributes(p); repeated {
		p.attributes = attributes
	} else if p.attributes, err = parseCapability(r.VolumeCapability); err != nil {
		return p, err
	}
	if r.Readonly {
		p.attributes |= unix.MOUNT_ATTR_RDONLY
	}
	p.alone = r.VolumeCapability.GetAccessMode().GetMode() == spec.VolumeCapability_AccessMode_SINGLE_NODE_SINGLE_WRITER
	if p.policy, err = takeGroupPolicy(r.VolumeContext); err != nil {
		return p, err
	}
	if p.path, p.exists = takeValue(r.VolumeContext, pathKey); p.exists {
		p.policy = cmp.Or(p.policy, Never) // the files have other users
		// Unless the pod says that it only reads, its runtime may make a read-only mount writable.
		// A new mount keeps the lock of the old one, because the kubelet may miss this answer.
		_, onlyReads, refusal := n.allowed.checkPath(p.path)
		if (onlyReads || refusal != nil) && (!r.Readonly || hasLock(p.target)) {
			p.attributes |= lockedReadOnly
		}
	}
	readOnly := p.attributes&(unix.MOUNT_ATTR_RDONLY|lockedReadOnly) != 0
	p.policy = cmp.Or(p.policy, n.policy)
	// a pod that may only read must not take the files from their writers
	if p.group, err = parseGroup(r.VolumeCapability); readOnly || p.policy == Never {
		p.group = noGroup
	}
	return p, err
}

// findKubeletsAttributes returns the attributes of a volume that the kubelet has published already.
// The kubelet repeats its request with the mountOptions as they are now. They are meant for new
// pods, and an error would keep this pod's containers from restarting.
func findKubeletsAttributes(p publication) (attributes uint64, found bool) {
	t, err := findTarget(p.target)
	if err != nil || !strings.Contains(t.path, "/volumes/kubernetes.io~csi/") || !t.shows(p.id) {
		return 0, false
	}
	return attributesOf(t.mount), true
}

func (n *node) NodePublishVolume(ctx context.Context,
	r *spec.NodePublishVolumeRequest) (*spec.NodePublishVolumeResponse, error) {
	p, err := n.parsePublication(r)
	if err != nil {
		return nil, err
	}
	err = n.await(ctx, "the volume cannot be opened", func() error { return n.publishVolume(ctx, p) })
	if code := statusOf(err).Code(); err != nil && code != codes.Aborted && code != codes.AlreadyExists &&
		needsUnpublishing(p) {
		err = retryableError(errors.New(statusOf(err).Message()))
	}
	return &spec.NodePublishVolumeResponse{}, err
}

// needsUnpublishing reports whether an earlier publication has left its mount, or after a reboot
// its directory. A restarted kubelet never unpublishes a volume after an error with a final code.
func needsUnpublishing(p publication) bool {
	t, err := findTarget(p.target)
	if err != nil || t.mount != nil {
		return err == nil && t.shows(p.id)
	}
	_, err = os.Lstat(t.path)
	return err == nil
}

func (n *node) publishVolume(ctx context.Context, p publication) error {
	data, st, err := n.prepareVolume(p)
	if err != nil {
		return err
	}
	defer data.Close()
	if err := n.warnOnce(p); err != nil {
		return err
	}
	release, err := n.targets.claim(p.target)
	if err != nil {
		return err
	}
	defer release()
	if p.alone {
		release, err := n.writers.claim(p.id)
		if err != nil {
			return err
		}
		defer release()
	}
	if err := ctx.Err(); err != nil { // the mount was slow, and the caller may have unpublished since
		return err
	}
	defer n.walks.forget(p.target)
	if err := n.publish(p, data, &st); err != nil {
		return err
	}
	if p.attributes&lockedReadOnly != 0 { // a subPath gets the lock from the target
		if data, err = treecopy.Open(p.target); err != nil {
			return err
		}
		defer data.Close()
	}
	return n.healSubPaths(p, data)
}

// prepareVolume opens a volume, and makes those calls of a new publication that may wait for the
// mount. It does not claim the target, which can so be unpublished meanwhile.
func (n *node) prepareVolume(p publication) (data *treecopy.Dir, st unix.Stat_t, err error) {
	release, err := n.opening.claim(p.target)
	if err != nil {
		return nil, st, err
	}
	defer release()
	var walk *groupWalk
	if p.group != noGroup {
		walk = n.walks.findOrAdd(p.target)
		defer func() {
			if err != nil { // the kubelet may not come back
				n.walks.forget(p.target)
			}
		}()
	}
	if data, err = n.openVolume(p); err != nil {
		return nil, st, err
	}
	if st, err = stat(data); err == nil && walk != nil {
		err = n.giveToGroup(walk, p, data, &st)
	}
	if err != nil {
		data.Close()
	}
	return data, st, err
}

func (n *node) openVolume(p publication) (*treecopy.Dir, error) {
	if p.exists {
		return n.openExisting(p)
	}
	if _, err := n.store.loadEntry(volumes, p.id); isMissing(err) {
		return nil, status.Errorf(codes.NotFound, "%s; an existing directory needs the volume attribute %q",
			status.Convert(err).Message(), pathKey)
	} else if err != nil {
		return nil, err
	}
	return n.store.openDir(string(volumes), p.id, dataName)
}

func (n *node) publish(p publication, data *treecopy.Dir, st *unix.Stat_t) error {
	t, err := findTarget(p.target)
	if err != nil {
		return err
	}
	if t.shows(p.id) && (deviceOf(t.mount) != st.Dev || !p.exists && showsDeleted(t.mount)) {
		return n.heal(t, data.Fd(), p.attributes, true)
	}
	if p.exists && t.shows(p.id) && t.showsGone() { // an error would delay the volume's other pods
		return n.heal(t, data.Fd(), p.attributes, false)
	}
	if t.mount != nil {
		if err := checkPublished(t, data, st.Ino, p.id, p.attributes); err != nil {
			return err
		}
		return t.addLock(data.Fd(), p.attributes)
	}
	if p.alone {
		if other := t.findOtherTarget(p.id); other != "" {
			return status.Errorf(codes.FailedPrecondition, "the volume %s allows one writer, and is published at %s",
				p.id, other)
		}
	}
	if p.exists {
		err = writeMark(t.path, p.id)
	}
	if err == nil {
		err = t.bind(data.Fd(), p.attributes)
	}
	if err != nil {
		return errors.Join(err, removeMark(t.path, p.id))
	}
	n.log.Info("volume published", "id", p.id, "target", p.target)
	return nil
}

// checkPublished returns an error unless the mount at a target is the one that bind would make.
func checkPublished(t target, data *treecopy.Dir, ino uint64, id string, attributes uint64) error {
	if !t.shows(id) {
		return status.Errorf(codes.AlreadyExists, "something other than the volume %s is mounted at %s", id, t.path)
	}
	var shown unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, t.path, unix.AT_STATX_DONT_SYNC, unix.STATX_INO, &shown); err != nil {
		return pathError("stat", t.path, err)
	} else if shown.Ino != ino {
		return status.Errorf(codes.AlreadyExists, "%s shows an earlier directory of the volume %s; delete the pod", t.path, id)
	}
	inherited, err := enclosingMountAttributes(data)
	differing := attributesOf(t.mount) ^ (attributes | inherited)
	if attributes&lockedReadOnly != 0 { // a pod keeps a directory that was writable at its start
		differing &^= lockedReadOnly | unix.MOUNT_ATTR_RDONLY
	}
	if err == nil && differing != 0 {
		err = status.Errorf(codes.AlreadyExists, "the volume %s is published at %s with other options: %s", id, t.path,
			t.mount.Options)
	}
	return err
}

// NodeUnpublishVolume succeeds only when the servers have the pod's data, or the mount is dead.
func (n *node) NodeUnpublishVolume(ctx context.Context,
	r *spec.NodeUnpublishVolumeRequest) (*spec.NodeUnpublishVolumeResponse, error) {
	err := checkTarget(r.VolumeId, r.TargetPath)
	if err == nil {
		err = n.await(ctx, "the volume stays until the servers have its data",
			func() error { return n.unpublishVolume(r.VolumeId, r.TargetPath) })
	}
	return &spec.NodeUnpublishVolumeResponse{}, err
}

// unpublishVolume removes all mounts at a target; heal may have left several.
func (n *node) unpublishVolume(id, path string) error {
	release, err := n.targets.claim(path)
	if err != nil {
		return err
	}
	defer release()
	n.walks.forget(path)
	for {
		switch t, err := findTarget(path); {
		case errors.Is(err, os.ErrNotExist):
			return nil
		case err != nil:
			return err
		case t.mount == nil:
			if err := unix.Rmdir(t.path); err != nil && err != unix.ENOENT {
				return pathError("remove", t.path, err)
			}
			return removeMark(t.path, id)
		case !t.shows(id):
			return status.Errorf(codes.FailedPrecondition, "the mount at %s is not the volume %.200q, and stays", t.path, id)
		default:
			if err := n.flushTarget(t); err != nil {
				return err
			}
			if err := t.unmount(0); err != nil {
				return err
			}
			n.log.Info("volume unpublished", "id", id, "target", path)
		}
	}
}

// NodeGetVolumeStats returns the figures of df, which are those of the volume's project.
func (n *node) NodeGetVolumeStats(_ context.Context,
	r *spec.NodeGetVolumeStatsRequest) (*spec.NodeGetVolumeStatsResponse, error) {
	if r.VolumeId == "" {
		return nil, missingFieldError("volume_id")
	} else if r.VolumePath == "" {
		return nil, missingFieldError("volume_path")
	}
	t, err := findTarget(r.VolumePath)
	if errors.Is(err, os.ErrNotExist) || err == nil && !t.shows(r.VolumeId) {
		return nil, status.Errorf(codes.NotFound, "the volume %.200q is not published at %.4096q", r.VolumeId, r.VolumePath)
	} else if err != nil {
		return nil, err
	}
	release, err := n.reading.claim(t.path)
	if err != nil {
		return nil, err
	}
	defer release()
	var st unix.Statfs_t
	if err := unix.Statfs(t.path, &st); err != nil {
		return nil, pathError("statfs", t.path, err)
	}
	space := disk.SpaceOf(st)
	return &spec.NodeGetVolumeStatsResponse{Usage: []*spec.VolumeUsage{
		{Unit: spec.VolumeUsage_BYTES, Total: space.Total, Available: space.Free, Used: space.Used},
		{Unit: spec.VolumeUsage_INODES, Total: int64(st.Files), Available: int64(st.Ffree),
			Used: int64(st.Files - st.Ffree)},
	}}, nil
}
