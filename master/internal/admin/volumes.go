package admin

import (
	"cmp"
	"context"
	"time"

	"lcfs/master/internal/projects"
	"lcfs/master/internal/state"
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
		token, err := l.Issuer.CreateToken(n, lcfs.RoleClient, ttl, 1)
		return &wire.CreateVolumeReply{Number: uint32(n), Token: token}, err
	})
}

func (l *Leader) createVolume(r *wire.CreateVolumeRequest) (lcfs.VolumeNumber, error) {
	const op = "create the volume"
	name, err := lcfs.ParseVolumeName(r.Name)
	if err != nil {
		return 0, err
	}
	change, err := projects.DecodeChange(r.Rules)
	if err != nil {
		return 0, err
	}
	if !l.Term.ClusterReaches(state.WithVolumes) {
		return 0, lcfs.Errorf(op, lcfs.VersionMismatch, "%s runs an older lcfs, or does not answer",
			l.Term.OlderMaster()).WithRemedy("upgrade and start all masters, then try again")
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
