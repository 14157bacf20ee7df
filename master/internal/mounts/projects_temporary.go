package mounts

import (
	"context"
	"slices"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const maxTemporaries = 64 // most unanswered requests of one mount about temporary snapshots

// Snapshots takes and drops the snapshots that mounts ask for.
type Snapshots interface {
	// Flush waits for a limited time until the mounts have sent their pending changes.
	Flush(ctx context.Context, scope state.Scope) (without []string)
	TakeTemporary(ctx context.Context, scope state.Scope, sid lcfs.SessionID, tag uint64) (name string, err error)
	DropTemporary(ctx context.Context, sid lcfs.SessionID, tag uint64) error
	TakeCleanUp(scope state.Scope) (name string, err error)
	// NoteRead keeps an expired snapshot for a mount that reads it.
	NoteRead(snapshot uint64)
}

// queueTemporarySnapshot queues a request to take or drop a temporary snapshot. The reader cannot
// answer it, because this mount's flush passes the reader, too. Dropping needs no right.
func (t *mountStream) queueTemporarySnapshot(q temporaryRequest) {
	const op = "take a temporary snapshot"
	switch {
	case q.take && (t.readOnly || !t.mayWrite()):
		t.sendError(q.id, errOnlyReads)
	case q.take && !q.isCleanUp && t.projectRight() == 0:
		t.sendError(q.id, missingRightError(op, "the right", "--projects=own"))
	case t.temporariesDue.Add(1) > maxTemporaries:
		t.temporariesDue.Add(-1)
		t.sendError(q.id, lcfs.Errorf(op, lcfs.Limit, "%d requests of this mount are under way", maxTemporaries))
	default:
		t.temporaries.add(q)
	}
}

// temporaryRequest is a request to take or drop a temporary snapshot.
type temporaryRequest struct {
	id, tag   uint64
	take      bool
	isCleanUp bool // the snapshot to take is that of a clean-up, which any writer may ask for
}

func newTemporaryRequest(up *wire.Up) temporaryRequest {
	switch b := up.Body.(type) {
	case *wire.Up_TakeTemporary:
		return temporaryRequest{id: up.Id, tag: b.TakeTemporary.GetTag(), take: true}
	case *wire.Up_TakeCleanUp:
		return temporaryRequest{id: up.Id, take: true, isCleanUp: true}
	}
	return temporaryRequest{id: up.Id, tag: up.GetDropTemporary().GetTag()}
}

// answerTemporarySnapshots answers requests in order, so that a request that the mount has given up
// cannot replace the snapshot of a later one. One flush serves them all.
func (t *mountStream) answerTemporarySnapshots(requests []temporaryRequest) {
	scope := state.OnlyVolume(t.all.number)
	if slices.ContainsFunc(requests, func(q temporaryRequest) bool { return q.take }) {
		if without := t.all.volumes.snapshots.Flush(t.ctx, scope); len(without) > 0 && t.ctx.Err() == nil {
			t.all.log.Warn("a mount's snapshot may lack changes that were not synced", "mounts", without)
		}
	}
	for _, q := range requests {
		var name string
		var err error
		switch {
		case q.isCleanUp:
			name, err = t.all.volumes.snapshots.TakeCleanUp(scope)
		case q.take:
			name, err = t.all.volumes.snapshots.TakeTemporary(t.ctx, scope, t.sid, q.tag)
		default:
			err = t.all.volumes.snapshots.DropTemporary(t.ctx, t.sid, q.tag)
		}
		t.temporariesDue.Add(-1)
		if err != nil {
			t.sendError(q.id, err)
		} else {
			t.out.put(&wire.Down{Id: q.id, Body: &wire.Down_Temporary{Temporary: name}})
		}
	}
}
