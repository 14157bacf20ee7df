package mounts

import (
	"context"
	"slices"
	"sync"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// Flush asks the mounts in a scope to send their pending changes, and returns when they have done
// so or ctx ends. It returns HOST:PATH of each mount that did not confirm, such as an absent one.
func (vs *Volumes) Flush(ctx context.Context, scope state.Scope) (without []string) {
	return vs.flushMounts(ctx, scope, false)
}

// FlushBriefly is Flush for each minute, and for all volumes. It leaves out the stores through
// mappings, and the mounts that still owe an answer.
func (vs *Volumes) FlushBriefly(ctx context.Context) { vs.flushMounts(ctx, state.AllVolumes, true) }

func (vs *Volumes) flushMounts(ctx context.Context, scope state.Scope, isBrief bool) (without []string) {
	var known []state.Session
	vs.term.View(func(v *state.View) { known = v.Within(scope).Sessions() })
	request := &wire.Flush{Number: vs.flushes.Add(1), Brief: isBrief}
	done := make([]chan bool, len(known))
	for i, s := range known {
		done[i] = vs.requestFlush(&s, request)
	}
	for i, s := range known {
		ok := false
		select {
		case ok = <-done[i]:
		case <-ctx.Done(): // perhaps because of another mount
			ok = len(done[i]) > 0 && <-done[i]
		}
		if !ok {
			without = append(without, s.Host+":"+s.MountPoint)
		}
	}
	return without
}

// requestFlush asks one mount to flush. The channel reports whether the mount sent everything.
func (vs *Volumes) requestFlush(s *state.Session, request *wire.Flush) chan bool {
	done := make(chan bool, 1)
	var t *mountStream
	isResting := false // the mount has no pending change then, even if its machine is off
	if all := vs.find(s.Volume()); all != nil {
		all.mu.Lock()
		t, isResting = all.byID[s.SID], all.table.Rests(s.SID)
		all.mu.Unlock()
	}
	if isResting || t == nil || !t.flushing.add(request, done) {
		done <- isResting
		return done
	}
	t.out.push(&wire.Down{Body: &wire.Down_Flush{Flush: request}})
	return done
}

const maxFlushes = 64 // most unanswered FlushMounts of one mount

// queueFlush queues a FlushMounts. The reader cannot answer it, because this mount's own flush
// passes the reader, too.
func (t *mountStream) queueFlush(id uint64) {
	if t.flushesDue.Add(1) > maxFlushes {
		t.flushesDue.Add(-1)
		t.sendError(id, lcfs.Errorf("flush mounts", lcfs.Limit, "%d requests of this mount are under way", maxFlushes))
		return
	}
	t.flushRequests.add(id)
}

// answerFlushes answers several FlushMounts after one flush.
func (t *mountStream) answerFlushes(ids []uint64) {
	reply := &wire.MountsFlushed{Without: t.all.volumes.snapshots.Flush(t.ctx, state.OnlyVolume(t.all.number))}
	t.all.view(func(v *state.View) {
		for _, s := range v.Sessions() {
			if slices.Contains(reply.Without, s.Place()) {
				reply.Machines = append(reply.Machines, uint64(state.MachineOf(s.Client)))
			}
		}
	})
	for _, id := range ids {
		t.flushesDue.Add(-1)
		t.out.put(&wire.Down{Id: id, Body: &wire.Down_MountsFlushed{MountsFlushed: reply}})
	}
}

// flushWaiters holds the callers that wait for one mount to flush, by the number of the request.
type flushWaiters struct {
	mu    sync.Mutex
	waits map[uint64]chan bool // nil if the mount does not flush on request, or has gone
}

func (f *flushWaiters) open() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.waits = map[uint64]chan bool{}
}

func (f *flushWaiters) add(request *wire.Flush, done chan bool) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	isSkipped := request.Brief && len(f.waits) > 0
	if f.waits == nil || isSkipped {
		return false
	}
	f.waits[request.Number] = done
	return true
}

func (f *flushWaiters) deliver(r *wire.Flushed) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if done := f.waits[r.Number]; done != nil {
		delete(f.waits, r.Number)
		done <- r.Error == ""
	}
}

// abortAll tells all waiting callers that no answer will come.
func (f *flushWaiters) abortAll() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, done := range f.waits {
		done <- false
	}
	f.waits = nil
}
