package target

import (
	"cmp"
	"context"
	"encoding/json"
	"time"

	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/internal/status"
	"lcfs/pkg/wire"
)

// A master's machine may have a setting that lists the masters, as for its mounts. Commands then
// ask as a client, which also works while this machine's master hangs or is cut off. They turn to
// that master only if a client's answer leaves out further volumes.

// ownPatience is the wait for this machine's master, if a client's answer can stand in.
const ownPatience = 5 * time.Second

// findOperator returns a without the setting, or nil unless a master of that cluster runs here.
func (a *Master) findOperator(ctx context.Context) *Master {
	if !a.usesSetting() {
		return nil
	}
	own, _ := a.localCluster()
	m, err := membership.Find(ctx, a.identitiesDir(), membership.ReachableMasters(ctx, a.masters))
	if err != nil || m.Identity.CID.String() != own || m.IsFurther() {
		return nil
	}
	operator := *a
	operator.masters = nil
	return &operator
}

func (a *Master) usesSetting() bool {
	if len(a.masters) == 0 || a.notLocal != nil || settings.OnCommandLine(a.cmd, "master") {
		return false
	}
	_, runs := a.localCluster()
	return runs
}

// Status returns the status, as JSON, from the first master that answers.
func (a *Master) Status(ctx context.Context) ([]byte, error) {
	b, err := a.askStatus(ctx)
	var s status.Cluster
	if err != nil || json.Unmarshal(b, &s) != nil || !s.Partial {
		return b, err
	}
	if operator := a.findOperator(ctx); operator != nil {
		ctx, cancel := context.WithTimeout(ctx, ownPatience)
		defer cancel()
		whole, err := operator.askStatus(ctx)
		if err == nil && json.Unmarshal(whole, &s) == nil && s.Leaderless == nil {
			return whole, nil
		}
	}
	return b, nil
}

// FetchEvents returns a page of events.
func (a *Master) FetchEvents(ctx context.Context, q *wire.EventsRequest) (r *wire.EventsReply, err error) {
	err = a.CallAnyMaster(ctx, func(ctx context.Context, c wire.AdminClient) (err error) {
		r, err = c.Events(ctx, q)
		return err
	})
	if !r.GetPartial() {
		return r, err
	}
	if operator := a.findOperator(ctx); operator != nil {
		ctx, cancel := context.WithTimeout(ctx, ownPatience)
		defer cancel()
		if whole, err := operator.FetchEvents(ctx, q); err == nil {
			return whole, nil
		}
	}
	return r, nil
}

// CallPreferringOwnMaster is CallAnyMaster for a call about snapshots, which covers all volumes
// only if the operator makes it.
func (a *Master) CallPreferringOwnMaster(ctx context.Context,
	call func(context.Context, wire.AdminClient) error) error {
	var r *wire.ListSnapshotsReply
	if a.usesSetting() {
		if err := a.CallAnyMaster(ctx, func(ctx context.Context, c wire.AdminClient) (err error) {
			r, err = c.ListSnapshots(ctx, &wire.ListSnapshotsRequest{})
			return err
		}); err != nil {
			return err
		}
	}
	if r.GetPartial() {
		a = cmp.Or(a.findOperator(ctx), a)
	}
	return a.CallAnyMaster(ctx, call)
}
