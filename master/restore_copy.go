package master

import (
	"context"
	"io"

	"lcfs/master/internal/secrets"
	"lcfs/master/internal/state"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
)

// OffsiteCopy is the input of RestoreCopy.
type OffsiteCopy struct {
	WriteRows  func(context.Context, io.Writer) error // writes the rows of the copy's state
	MastersKey [32]byte

	// SameCluster keeps the cluster's id, authority and chunkservers, as Restore does.
	SameCluster bool
	// FreezeSnapshots makes the cluster take and drop no snapshot by itself.
	FreezeSnapshots bool
	// Prepared, if not nil, is called for a new cluster before the directory counts as a master's.
	// It gets the cluster's id and the old cluster's min-replicas. An error undoes the restore.
	Prepared func(cid lcfs.ClusterID, minReplicas int) error
}

// RestoreCopy creates a master in an empty directory from an offsite copy. Its cluster has the same
// volume, but a new id and authority, so it cannot disturb the old cluster. It has no chunkservers
// yet, and min-replicas is 1. The kinds are those of Restore and of from's functions.
func RestoreCopy(ctx context.Context, c Config, owner *keys.Identity, from OffsiteCopy) error {
	key := secrets.Key(from.MastersKey)
	if !from.SameCluster {
		key = secrets.NewKey()
	}
	var old state.Cluster
	cid := lcfs.NewClusterID()
	r := restoration{Config: c, key: key}
	r.fill = func(m *state.Machine) (err error) {
		if err := importRows(ctx, m, from.WriteRows); err != nil {
			return err
		}
		if old, err = r.beginIncarnation(m, owner); err != nil {
			return err
		}
		if from.FreezeSnapshots {
			m.FreezeSnapshots()
		}
		if from.SameCluster {
			if err := m.FinishSweeps(ctx); err != nil {
				return err
			}
			return r.replaceMasters(m)
		}
		s, err := secrets.New(cid)
		if err != nil {
			return err
		}
		return m.MoveToCluster(ctx, cid, s.Seal(key))
	}
	if from.Prepared != nil && !from.SameCluster {
		r.prepared = func() error { return from.Prepared(cid, int(old.Settings.MinReplicas)) }
	}
	return r.run()
}

// importRows fills the state with the output of write.
func importRows(ctx context.Context, m *state.Machine, write func(context.Context, io.Writer) error) error {
	ctx, cancel := context.WithCancel(ctx)
	r, w := io.Pipe()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		w.CloseWithError(write(ctx, w))
	}()
	defer func() {
		cancel()
		r.Close()
		<-ended
	}()
	return m.Import(r)
}
