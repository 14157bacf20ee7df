package csi

import (
	"cmp"
	"context"
	"reflect"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"lcfs/fs"
	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
)

func (c *controller) CreateVolume(ctx context.Context,
	r *spec.CreateVolumeRequest) (*spec.CreateVolumeResponse, error) {
	o, err := c.parseOrder(r)
	if err != nil {
		return nil, err
	}
	e, err := c.ensureEntry(ctx, o)
	if err != nil {
		return nil, err
	}
	projects, err := c.listProjects(ctx)
	if err != nil {
		return nil, retryableError(err)
	}
	quota := projects[e.top].Bytes.Limit
	if !o.size.accepts(quota) || !reflect.DeepEqual(e.Rules, o.Rules) || e.FromVolume != o.FromVolume ||
		e.FromSnapshot != o.FromSnapshot || e.GroupPolicy != o.GroupPolicy {
		return nil, status.Errorf(codes.AlreadyExists, "the volume %s exists with another size, source or parameters", e.id)
	}
	return &spec.CreateVolumeResponse{Volume: volumeOf(e, quota)}, nil
}

func (c *controller) parseOrder(r *spec.CreateVolumeRequest) (o order, err error) {
	source := r.GetVolumeContentSource()
	o = order{in: volumes, record: record{Name: r.Name, Claim: parseClaim(r.Parameters),
		FromVolume: source.GetVolume().GetVolumeId(), FromSnapshot: source.GetSnapshot().GetSnapshotId()}}
	switch err := cmp.Or(checkName(r.Name), checkCapabilities(r.VolumeCapabilities)); {
	case err != nil:
		return o, err
	case len(r.VolumeCapabilities) == 0:
		return o, missingFieldError("volume_capabilities")
	case source != nil && o.FromVolume == "" && o.FromSnapshot == "":
		return o, missingFieldError("the id of the source")
	case len(r.MutableParameters) > 0:
		return o, invalidArgument("the driver has no mutable parameters")
	}
	if o.Rules, o.GroupPolicy, err = c.parseParameters(r.Parameters); err != nil {
		return o, err
	}
	o.size, err = parseSize(r.CapacityRange)
	return o, err
}

func (c *controller) parseParameters(all map[string]string) (rules fs.ProjectChange, policy GroupPolicy, err error) {
	own := driverParameters(all)
	if policy, err = takeGroupPolicy(own); err != nil {
		return rules, "", err
	}
	if rules, err = c.ParseRules(own); err != nil {
		return rules, "", invalidArgument("%v", err)
	}
	return rules, policy, nil
}

func (c *controller) listProjects(ctx context.Context) (map[lcfs.Ino]fs.Project, error) {
	p, err := c.store.findProcess(ctx)
	if err != nil {
		return nil, err
	}
	return p.listProjects(ctx)
}

func volumeOf(e entry, quota int64) *spec.Volume {
	v := &spec.Volume{VolumeId: e.id, CapacityBytes: quota}
	if e.GroupPolicy != "" {
		v.VolumeContext = map[string]string{policyKey: string(e.GroupPolicy)}
	}
	if e.FromSnapshot != "" {
		v.ContentSource = &spec.VolumeContentSource{Type: &spec.VolumeContentSource_Snapshot{
			Snapshot: &spec.VolumeContentSource_SnapshotSource{SnapshotId: e.FromSnapshot}}}
	} else if e.FromVolume != "" {
		v.ContentSource = &spec.VolumeContentSource{Type: &spec.VolumeContentSource_Volume{
			Volume: &spec.VolumeContentSource_VolumeSource{VolumeId: e.FromVolume}}}
	}
	return v
}

func (c *controller) DeleteVolume(ctx context.Context,
	r *spec.DeleteVolumeRequest) (*spec.DeleteVolumeResponse, error) {
	return &spec.DeleteVolumeResponse{}, c.removeEntry(ctx, volumes, r.VolumeId)
}

// ControllerExpandVolume raises the quota, and never lowers it: a request may come late.
func (c *controller) ControllerExpandVolume(ctx context.Context,
	r *spec.ControllerExpandVolumeRequest) (*spec.ControllerExpandVolumeResponse, error) {
	size, err := parseSize(r.CapacityRange)
	switch {
	case r.VolumeId == "":
		return nil, missingFieldError("volume_id")
	case err != nil:
		return nil, err
	case size == sizeRange{}:
		return nil, missingFieldError("capacity_range")
	case r.VolumeCapability != nil:
		if _, err := parseCapability(r.VolumeCapability); err != nil {
			return nil, err
		}
	}
	release, err := c.expanding.claim(r.VolumeId)
	if err != nil {
		return nil, err
	}
	defer release()
	// the claim lasts until the outcome is known
	quota, err := c.expandVolume(context.WithoutCancel(ctx), r.VolumeId, size)
	return &spec.ControllerExpandVolumeResponse{CapacityBytes: quota}, err
}

func (c *controller) expandVolume(ctx context.Context, id string, size sizeRange) (quota int64, err error) {
	e, err := c.store.loadEntry(volumes, id)
	if err != nil {
		return 0, err
	}
	p, err := c.store.findProcess(ctx)
	if err != nil {
		return 0, err
	}
	projects, err := p.listProjects(ctx)
	if err != nil {
		return 0, err
	}
	project, ok := projects[e.top]
	if !ok {
		return 0, status.Errorf(codes.FailedPrecondition, "the volume %s is no project any more, and has no quota; "+
			"run 'lcfs project create' on its directory %s/%s/%s", id, volumes, id, dataName)
	}
	if quota = cmp.Or(size.least, size.most); project.Bytes.Limit >= quota {
		return project.Bytes.Limit, nil
	} else if project.Bytes.Limit == 0 { // an operator has removed the quota
		return quota, nil
	}
	if err = p.client.SetProject(ctx, p.request, project.ID, fs.ProjectChange{Bytes: &quota}); err == nil {
		c.Log.Info("volume expanded", "id", id, "bytes", quota)
	}
	return quota, err
}

func (c *controller) ValidateVolumeCapabilities(_ context.Context,
	r *spec.ValidateVolumeCapabilitiesRequest) (*spec.ValidateVolumeCapabilitiesResponse, error) {
	if r.VolumeId == "" {
		return nil, missingFieldError("volume_id")
	} else if len(r.VolumeCapabilities) == 0 {
		return nil, missingFieldError("volume_capabilities")
	}
	e, err := c.store.loadEntry(volumes, r.VolumeId)
	if err != nil {
		return nil, err
	}
	rules, policy, err := c.parseParameters(r.Parameters)
	differs := rules != fs.ProjectChange{} && !reflect.DeepEqual(rules, e.Rules) ||
		policy != "" && policy != e.GroupPolicy
	if err == nil && (differs || len(r.MutableParameters) > 0) {
		err = invalidArgument("the volume was made with other parameters")
	}
	if err = cmp.Or(err, checkCapabilities(r.VolumeCapabilities)); err != nil {
		return &spec.ValidateVolumeCapabilitiesResponse{Message: status.Convert(err).Message()}, nil
	}
	return &spec.ValidateVolumeCapabilitiesResponse{Confirmed: &spec.ValidateVolumeCapabilitiesResponse_Confirmed{
		VolumeContext: r.VolumeContext, VolumeCapabilities: r.VolumeCapabilities, Parameters: r.Parameters}}, nil
}

func (c *controller) ListVolumes(ctx context.Context, r *spec.ListVolumesRequest) (*spec.ListVolumesResponse, error) {
	page, next, err := c.store.listEntries(volumes, r.StartingToken, r.MaxEntries, func(entry) bool { return true })
	answer := &spec.ListVolumesResponse{NextToken: next}
	if len(page) == 0 {
		return answer, err
	}
	projects, err := c.listProjects(ctx)
	for _, e := range page {
		answer.Entries = append(answer.Entries,
			&spec.ListVolumesResponse_Entry{Volume: volumeOf(e, projects[e.top].Bytes.Limit)})
	}
	return answer, err
}

// GetCapacity returns the free space that df shows for the driver's directory. A quota reserves
// none of it.
func (c *controller) GetCapacity(_ context.Context, r *spec.GetCapacityRequest) (*spec.GetCapacityResponse, error) {
	for _, capability := range r.VolumeCapabilities {
		if capability.GetBlock() != nil {
			return &spec.GetCapacityResponse{}, nil
		}
	}
	d, _, err := c.store.openDirOrParent()
	if err != nil {
		return nil, err
	}
	defer d.Close()
	var st unix.Statfs_t
	err = pathError("statfs", d.Path, unix.Fstatfs(d.Fd(), &st))
	return &spec.GetCapacityResponse{AvailableCapacity: disk.SpaceOf(st).Free}, err
}
