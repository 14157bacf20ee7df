package csi

import (
	"context"
	"errors"
	"log/slog"
	"os"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"lcfs/cmd/lcfs/internal/treecopy"
)

// node is the service that publishes volumes on this machine. Its state is the kernel's mount
// table.
type node struct {
	spec.UnimplementedNodeServer
	id    string
	store store
	log   *slog.Logger

	targets claims // by path
	writers claims // by volume, for the access mode with a single writer

	// These keep a mount that hangs from using up maxCalls. Both are by path.
	opening, reading claims

	walks groupWalks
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
	attributes uint64 // of the bind mount
	alone      bool   // the access mode has a single writer
	group      uint32 // gets the files; may be noGroup
}

func parsePublication(r *spec.NodePublishVolumeRequest) (p publication, err error) {
	p.id, p.target = r.VolumeId, r.TargetPath
	if err := checkTarget(p.id, p.target); err != nil {
		return p, err
	}
	if p.attributes, err = parseCapability(r.VolumeCapability); err != nil {
		return p, err
	}
	if r.Readonly {
		p.attributes |= unix.MOUNT_ATTR_RDONLY
	}
	p.alone = r.VolumeCapability.AccessMode.Mode == spec.VolumeCapability_AccessMode_SINGLE_NODE_SINGLE_WRITER
	if p.group, err = parseGroup(r.VolumeCapability); p.attributes&unix.MOUNT_ATTR_RDONLY != 0 {
		p.group = noGroup // otherwise a pod that may only read could take the files from their writers
	}
	return p, err
}

func (n *node) NodePublishVolume(ctx context.Context,
	r *spec.NodePublishVolumeRequest) (*spec.NodePublishVolumeResponse, error) {
	p, err := parsePublication(r)
	if err != nil {
		return nil, err
	}
	data, st, err := n.prepareVolume(p)
	if err != nil {
		return nil, err
	}
	defer data.Close()
	release, err := n.targets.claim(p.target)
	if err != nil {
		return nil, err
	}
	defer release()
	if p.alone {
		release, err := n.writers.claim(p.id)
		if err != nil {
			return nil, err
		}
		defer release()
	}
	if err := ctx.Err(); err != nil { // the mount was slow, and the caller may have unpublished since
		return nil, err
	}
	defer n.walks.forget(p.target)
	return &spec.NodePublishVolumeResponse{}, n.publish(p, data, &st)
}

// prepareVolume opens a volume, and makes all those calls of a publication that may wait for the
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
	if _, err := n.store.loadEntry(volumes, p.id); err != nil {
		return nil, st, err
	}
	if data, err = n.store.openDir(string(volumes), p.id, dataName); err != nil {
		return nil, st, err
	}
	if st, err = stat(data); err == nil && walk != nil {
		err = n.giveToGroup(walk, p, data, st.Ino)
	}
	if err != nil {
		data.Close()
	}
	return data, st, err
}

func (n *node) publish(p publication, data *treecopy.Dir, st *unix.Stat_t) error {
	t, err := findTarget(p.target)
	if err != nil {
		return err
	}
	if t.mount != nil && showsVolume(t.mount, p.id) && (deviceOf(t.mount) != st.Dev || showsDeleted(t.mount)) {
		n.log.Warn("the mount or the volume is new, so the volume is published anew; restart its containers", "id", p.id)
		if err := t.unmount(unix.MNT_DETACH); err != nil {
			return err
		}
		return n.publish(p, data, st)
	}
	if t.mount != nil {
		return checkPublished(t, data, st.Ino, p.id, p.attributes)
	}
	if other := t.findOtherTarget(p.id); p.alone && other != "" {
		return status.Errorf(codes.FailedPrecondition, "the volume %s allows one writer, and is published at %s", p.id,
			other)
	}
	if err := t.bind(data, p.attributes); err != nil {
		return err
	}
	n.log.Info("volume published", "id", p.id, "target", p.target)
	return nil
}

// checkPublished returns an error unless the mount at a target is the one that bind would make.
func checkPublished(t target, data *treecopy.Dir, ino uint64, id string, attributes uint64) error {
	if !showsVolume(t.mount, id) {
		return status.Errorf(codes.AlreadyExists, "something other than the volume %s is mounted at %s", id, t.path)
	}
	var shown unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, t.path, unix.AT_STATX_DONT_SYNC, unix.STATX_INO, &shown); err != nil {
		return pathError("stat", t.path, err)
	} else if shown.Ino != ino {
		return status.Errorf(codes.AlreadyExists, "%s shows another volume with the id %s, perhaps a deleted one", t.path, id)
	}
	inherited, err := enclosingMountAttributes(data)
	if err == nil && attributesOf(t.mount) != attributes|inherited {
		err = status.Errorf(codes.AlreadyExists, "the volume %s is published at %s with other options: %s", id, t.path,
			t.mount.Options)
	}
	return err
}

// NodeUnpublishVolume needs no answer from the mount, which may hang or be gone.
func (n *node) NodeUnpublishVolume(_ context.Context,
	r *spec.NodeUnpublishVolumeRequest) (*spec.NodeUnpublishVolumeResponse, error) {
	if err := checkTarget(r.VolumeId, r.TargetPath); err != nil {
		return nil, err
	}
	release, err := n.targets.claim(r.TargetPath)
	if err != nil {
		return nil, err
	}
	defer release()
	n.walks.forget(r.TargetPath)
	for {
		switch t, err := findTarget(r.TargetPath); {
		case errors.Is(err, os.ErrNotExist):
			return &spec.NodeUnpublishVolumeResponse{}, nil
		case err != nil:
			return nil, err
		case t.mount == nil:
			if err := unix.Rmdir(t.path); err != nil && err != unix.ENOENT {
				return nil, pathError("remove", t.path, err)
			}
			return &spec.NodeUnpublishVolumeResponse{}, nil
		case !showsVolume(t.mount, r.VolumeId):
			return nil, status.Errorf(codes.FailedPrecondition, "the mount at %s is not the volume %.200q, and stays",
				t.path, r.VolumeId)
		default:
			if err := t.unmount(0); err != nil {
				return nil, err
			}
			n.log.Info("volume unpublished", "id", r.VolumeId, "target", r.TargetPath)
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
	if errors.Is(err, os.ErrNotExist) || err == nil && (t.mount == nil || !showsVolume(t.mount, r.VolumeId)) {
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
	return &spec.NodeGetVolumeStatsResponse{Usage: []*spec.VolumeUsage{
		{Unit: spec.VolumeUsage_BYTES, Total: blocksToBytes(&st, st.Blocks), Available: blocksToBytes(&st, st.Bavail),
			Used: blocksToBytes(&st, st.Blocks-st.Bfree)},
		{Unit: spec.VolumeUsage_INODES, Total: int64(st.Files), Available: int64(st.Ffree),
			Used: int64(st.Files - st.Ffree)},
	}}, nil
}
