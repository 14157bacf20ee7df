package admin

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/grpc"

	"lcfs/master/internal/projects"
	"lcfs/master/internal/report"
	"lcfs/master/internal/state"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

const (
	volumePollEvery = 100 * time.Millisecond
	indexPatience   = 5 * time.Second // for the indexes of a new cluster, which take a moment
)

// CreateVolume makes a further volume, and a token for its first client.
func (s *Service) CreateVolume(ctx context.Context, r *wire.CreateVolumeRequest) (*wire.CreateVolumeReply, error) {
	return askLeader(ctx, s, wire.AdminClient.CreateVolume, r, func(l *Leader) (*wire.CreateVolumeReply, error) {
		ttl := cmp.Or(time.Duration(r.Ttl), time.Hour)
		if err := pki.CheckTokenLimits(ttl, 1); err != nil {
			return nil, err
		}
		n, err := l.createVolume(r)
		if err != nil {
			return nil, err
		}
		reply := &wire.CreateVolumeReply{Number: uint32(n), NoBackups: !l.Reporter.CanBackUp(),
			Warning: l.warnOfAllowances(r.Rules)}
		reply.Token, err = l.Issuer.CreateToken(n, lcfs.RoleClient, ttl, 1)
		return reply, err
	})
}

func (l *Leader) createVolume(r *wire.CreateVolumeRequest) (lcfs.VolumeNumber, error) {
	name, err := lcfs.ParseVolumeName(r.Name)
	if err != nil {
		return 0, err
	}
	change, err := projects.DecodeChange(r.Rules)
	if err != nil {
		return 0, err
	}
	create := &state.CreateVolume{Name: name, Project: lcfs.NewProjectID(), Quota: change.Quota, Rules: change.Rules}
	for began := time.Now(); ; {
		result, err := l.Term.Propose(create)
		if err == nil {
			l.Term.Log.Info("volume created", "name", name)
			return lcfs.VolumeNumber(result.First), nil
		}
		if lcfs.KindOf(err) != lcfs.Busy || time.Since(began) > indexPatience || !l.Term.Sleep(volumePollEvery) {
			return 0, err
		}
	}
}

// SetVolume changes the quota or the rules of a further volume.
func (s *Service) SetVolume(ctx context.Context, r *wire.SetVolumeRequest) (*wire.SetVolumeReply, error) {
	return askLeader(ctx, s, wire.AdminClient.SetVolume, r, func(l *Leader) (*wire.SetVolumeReply, error) {
		n := lcfs.VolumeNumber(r.Number)
		err := l.setVolume(ctx, n, r.Rules)
		if err == nil && r.SnapshotLimit != nil {
			_, err = l.Term.Propose(state.SetSnapshotLimit(n, min(*r.SnapshotLimit, lcfs.MaxQuota)))
		}
		return &wire.SetVolumeReply{Warning: l.warnOfAllowances(r.Rules)}, err
	})
}

// warnOfAllowances returns a warning if a change has set a quota, and the quotas now allow more
// metadata than the masters' disks hold.
func (l *Leader) warnOfAllowances(change *wire.SetProject) string {
	r, found := report.CheckAllowances(l.Reporter.Capacity.Outlook())
	if found && change.GetBytes()|change.GetFiles() != 0 {
		return r.What + "; " + r.Remedy
	}
	return ""
}

func (l *Leader) setVolume(ctx context.Context, n lcfs.VolumeNumber, rules *wire.SetProject) error {
	change, err := projects.DecodeChange(rules)
	if err != nil {
		return err
	}
	own, exists := l.readOwnProject(n)
	if !exists { // the cluster may not even know the command
		return lcfs.Errorf("change the volume", lcfs.NotFound, "the volume is destroyed")
	}
	_, err = l.Term.Propose(&state.SetVolume{Number: n, Parts: change.Parts, Quota: change.Quota, Rules: change.Rules})
	if err != nil {
		return err
	}
	l.Term.Wake()
	if all := l.Mounts.Of(n); all != nil {
		all.EnforceQuota(ctx, own.ID)
	}
	return nil
}

// SuspendVolume suspends a further volume, or resumes it.
func (s *Service) SuspendVolume(ctx context.Context, r *wire.SuspendVolumeRequest) (*wire.SuspendVolumeReply, error) {
	return askLeader(ctx, s, wire.AdminClient.SuspendVolume, r, func(l *Leader) (*wire.SuspendVolumeReply, error) {
		unflushed, err := l.suspendVolume(lcfs.VolumeNumber(r.Number), r.Resume)
		return &wire.SuspendVolumeReply{Unflushed: unflushed}, err
	})
}

func (l *Leader) suspendVolume(n lcfs.VolumeNumber, resume bool) (unflushed []string, err error) {
	const op = "suspend the volume"
	if n == lcfs.FirstVolume {
		return nil, lcfs.Errorf(op, lcfs.Invalid, "only a further volume can be suspended")
	}
	all := l.Mounts.Of(n)
	switch {
	case all == nil:
		return nil, lcfs.Errorf(op, lcfs.NotFound, "the volume is destroyed")
	case resume:
		return nil, all.Resume()
	}
	return all.Suspend()
}

// readOwnProject returns the project with the use of a further volume, and reports whether the
// state has any row of that volume.
func (l *Leader) readOwnProject(n lcfs.VolumeNumber) (p state.Project, exists bool) {
	l.Term.View(func(v *state.View) {
		var row state.Volume
		row, exists = v.Volume(n)
		p, _ = v.Project(row.Project)
	})
	return p, exists
}

// DestroyVolume destroys a further volume, and reports the progress until its rows are gone. From
// the first message on, the masters need no caller to finish. A volume that is gone is no error.
func (s *Service) DestroyVolume(r *wire.DestroyVolumeRequest,
	stream grpc.ServerStreamingServer[wire.DestroyVolumeProgress]) error {
	_, err := relayAcrossTerms(s, wire.AdminClient.DestroyVolume, r, stream,
		func(l *Leader, send func(*wire.DestroyVolumeProgress) error) error {
			return l.destroyVolume(lcfs.VolumeNumber(r.Number), send)
		})
	return err
}

func (l *Leader) destroyVolume(n lcfs.VolumeNumber, send func(*wire.DestroyVolumeProgress) error) error {
	const op = "destroy the volume"
	if n == lcfs.FirstVolume {
		return lcfs.Errorf(op, lcfs.Invalid, "the first volume stays as long as its cluster")
	}
	first := &wire.DestroyVolumeProgress{EraseAfter: l.Term.Cluster().Settings.EraseAfter}
	if own, exists := l.readOwnProject(n); exists {
		l.Term.View(func(v *state.View) { first.Members = listMembers(v.In(n)) })
		if err := l.Issuer.DestroyVolume(n); err != nil {
			return err
		}
		if _, err := l.Term.Propose(state.SetSnapshotLimit(n, -1)); err != nil {
			return err
		}
		l.Term.Log.Warn("volume destroyed", "name", own.Label)
		l.Term.Wake()
	}
	for p := first; ; p = new(wire.DestroyVolumeProgress) {
		own, exists := l.readOwnProject(n)
		p.FilesLeft, p.Done = own.Used.Files, !exists
		if err := send(p); err != nil || p.Done {
			return err
		}
		if !l.Term.Sleep(volumePollEvery) {
			return lcfs.Errorf(op, lcfs.Unavailable, "%s leads no longer", l.Term.ID)
		}
	}
}

func listMembers(v *state.View) (all []*wire.VolumeMember) {
	row, _ := v.Keyring()
	ring, err := keys.ParseKeyring(row.Data)
	if err != nil {
		return nil // the volume was never mounted
	}
	for _, s := range ring.Slots() {
		last, _ := v.LastMount(s.Member())
		all = append(all, &wire.VolumeMember{Label: state.CleanText(s.Label), Host: last.Host})
	}
	return all
}

// findVolume returns the number of the volume with a name, or that of the first for "". Kind
// NotFound.
func (l *Leader) findVolume(name string) (lcfs.VolumeNumber, error) {
	if name == "" {
		return lcfs.FirstVolume, nil
	}
	var row state.Volume
	var found bool
	if l.Term.View(func(v *state.View) { row, found = v.VolumeNamed(name) }); !found || row.Destroyed {
		return 0, lcfs.Errorf("find the volume", lcfs.NotFound, "there is no volume %.80q", name).
			WithRemedy("'lcfs volume list' shows the volumes")
	}
	return row.Number, nil
}
