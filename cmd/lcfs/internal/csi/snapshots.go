package csi

import (
	"context"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"
)

func (c *controller) CreateSnapshot(ctx context.Context,
	r *spec.CreateSnapshotRequest) (*spec.CreateSnapshotResponse, error) {
	switch err := checkName(r.Name); {
	case err != nil:
		return nil, err
	case r.SourceVolumeId == "":
		return nil, missingFieldError("source_volume_id")
	case len(driverParameters(r.Parameters)) > 0:
		return nil, invalidArgument("a snapshot has no parameters")
	}
	e, err := c.ensureEntry(ctx, order{in: snapshots, record: record{Name: r.Name, FromVolume: r.SourceVolumeId}})
	if err != nil {
		return nil, err
	}
	if e.FromVolume != r.SourceVolumeId {
		return nil, status.Errorf(codes.AlreadyExists, "the snapshot %s exists, and is of the volume %s", e.id, e.FromVolume)
	}
	return &spec.CreateSnapshotResponse{Snapshot: snapshotOf(e)}, nil
}

func snapshotOf(e entry) *spec.Snapshot {
	return &spec.Snapshot{SnapshotId: e.id, SourceVolumeId: e.FromVolume, SizeBytes: e.Bytes,
		CreationTime: timestamppb.New(e.Created), ReadyToUse: e.Cut == ""}
}

func (c *controller) DeleteSnapshot(ctx context.Context,
	r *spec.DeleteSnapshotRequest) (*spec.DeleteSnapshotResponse, error) {
	return &spec.DeleteSnapshotResponse{}, c.removeEntry(ctx, snapshots, r.SnapshotId)
}

func (c *controller) ListSnapshots(_ context.Context,
	r *spec.ListSnapshotsRequest) (*spec.ListSnapshotsResponse, error) {
	wanted := func(e entry) bool { return r.SourceVolumeId == "" || e.FromVolume == r.SourceVolumeId }
	answer := &spec.ListSnapshotsResponse{}
	var page []entry
	var err error
	if r.SnapshotId == "" {
		page, answer.NextToken, err = c.store.listEntries(snapshots, r.StartingToken, r.MaxEntries, wanted)
	} else if e, failed := c.store.loadWith(c.store.loadListed, snapshots, r.SnapshotId); failed == nil && wanted(e) {
		page = []entry{e}
	} else if !isMissing(failed) {
		err = failed
	}
	for _, e := range page {
		answer.Entries = append(answer.Entries, &spec.ListSnapshotsResponse_Entry{Snapshot: snapshotOf(e)})
	}
	return answer, err
}
