package mounts

import (
	"time"

	"google.golang.org/protobuf/proto"

	"lcfs/master/internal/sessions"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/pkg/wire"
)

// noteAsleep has the log note a session that is silent, with what it has, as a hello of its mount
// would say it: so the next leader need not wait for one.
func (all *Mounts) noteAsleep(sid lcfs.SessionID) {
	if !all.cfg.Understood(&state.PutSleepNote{}) {
		return
	}
	now := time.Now()
	all.noting.Lock()
	has := all.putToSleep(now, sid)
	if has == nil {
		all.noting.Unlock()
		return
	}
	wait := all.term.Submit(&state.PutSleepNote{SID: sid, Has: has})
	all.noting.Unlock()
	err := wait()
	if err != nil {
		all.log.Warn("the next leader will wait for a session that is silent", "session", sid, "err", err)
	}
	all.update(func(t *sessions.Table) { t.Noted(now, sid, err == nil) })
}

// putToSleep ends the stream of a session, and gives what it has; nil if it has been heard again.
// Locks that it waited for may now be others'.
func (all *Mounts) putToSleep(now time.Time, sid lcfs.SessionID) []byte {
	all.mu.Lock()
	defer all.mu.Unlock()
	had, ok := all.table.Note(now, sid)
	if !ok {
		return nil
	}
	held := dropStream(all, sid)
	h := &wire.Hello{Leases: true, Lease: had.Lease, Forgets: had.Forgets, Open: numbers(all.opens.All(sid))}
	for _, lease := range had.Leases {
		if lease.Write {
			h.Write = append(h.Write, uint64(lease.Dir))
		} else {
			h.Read = append(h.Read, uint64(lease.Dir))
		}
	}
	for _, lock := range held {
		h.Locks = append(h.Locks, wire.NewLock(lock))
	}
	has, err := proto.Marshal(h)
	if err != nil {
		panic(err) // it has no text
	}
	return has
}

// noteAwake has the log hear that a session is back. After that the next leader waits for it.
func (all *Mounts) noteAwake(sid lcfs.SessionID) error {
	all.noting.Lock() // a note may be on its way
	wait := all.term.Submit(&state.PutSleepNote{SID: sid})
	all.noting.Unlock()
	err := wait()
	if err == nil {
		all.update(func(t *sessions.Table) { t.Woken(sid) })
	}
	return err
}

// readNotes takes over the notes in the log at the beginning of a term. Who has none is waited for.
func (all *Mounts) readNotes(now time.Time) {
	var list []state.PutSleepNote
	all.term.View(func(v *state.View) { list, all.table.Notes = v.Asleep(), v.SupportsCommand(&state.PutSleepNote{}) })
	for _, s := range list {
		h := &wire.Hello{}
		err := proto.Unmarshal(s.Has, h)
		var held []locks.Lock
		if err == nil {
			held, err = readLocks(s.SID, h.Locks)
		}
		if err != nil {
			all.log.Warn("a note of a silent session makes no sense", "session", s.SID, "err", err)
			continue
		}
		all.table.Asleep(now, s.SID, sessions.SleepNote{Lease: h.Lease, Leases: readLeases(h, false),
			Forgets: h.Forgets})
		all.opens.Replace(s.SID, all.withDirs(h.Open))
		all.locks.Replace(s.SID, held)
	}
}
