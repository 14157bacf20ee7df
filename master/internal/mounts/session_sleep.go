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

// writeSleepNote writes a silent session's leases, locks and open inodes to the log, in the form of
// a hello. The next leader then need not wait for the mount's own hello.
func (all *Mounts) writeSleepNote(sid lcfs.SessionID) error {
	now := time.Now()
	all.noting.Lock()
	has := all.putToSleep(now, sid)
	if has == nil {
		all.noting.Unlock()
		return nil
	}
	wait := all.term.Submit(&state.PutSleepNote{SID: sid, Has: has})
	all.noting.Unlock()
	err := wait()
	all.updateSessions(func(t *sessions.Table) { t.FinishSleep(now, sid, err == nil) })
	return err
}

// noteRestingSession writes the note for a hello. Kind Unavailable, because a mount fails its calls
// after a lasting refusal, although it would be welcome awake.
func (all *Mounts) noteRestingSession(sid lcfs.SessionID) error {
	if err := all.writeSleepNote(sid); err != nil {
		return lcfs.Errorf("open session", lcfs.Unavailable, "the log takes no sleep note: %v", err)
	}
	return nil
}

// noteSilentSession carries out a sessions.Sleep action.
func (all *Mounts) noteSilentSession(sid lcfs.SessionID) {
	if err := all.writeSleepNote(sid); err != nil {
		all.log.Warn("the next leader will wait for a session that is silent", "session", sid, "err", err)
	}
}

// putToSleep returns the encoded sleep note of a session, or nil if the mount has been heard again.
// It ends the stream, unless the mount rests. The session stops waiting for locks, which may now go
// to other sessions.
func (all *Mounts) putToSleep(now time.Time, sid lcfs.SessionID) []byte {
	all.mu.Lock()
	defer all.mu.Unlock()
	had, ok := all.table.BeginSleep(now, sid)
	if !ok {
		return nil
	}
	held := all.locks.HeldBy(sid)
	if !had.Resting {
		all.dropStream(sid)
	}
	h := &wire.Hello{Lease: had.Lease, Write: inosToWire(had.Write), Open: inosToWire(all.opens.All(sid)),
		Resting: had.Resting,
		Forgets: true, Shards: true, Compression: true} // a leader of 0.6 reads these
	for _, lock := range held {
		h.Locks = append(h.Locks, wire.NewLock(lock))
	}
	has, err := proto.Marshal(h)
	if err != nil {
		panic(err) // only invalid text fails, and the message has no text
	}
	return has
}

// removeSleepNote removes a session's sleep note from the log. From then on the next leader waits
// for the session's hello.
func (all *Mounts) removeSleepNote(sid lcfs.SessionID) error {
	all.noting.Lock() // a sleep note may be on its way into the log
	wait := all.term.Submit(&state.PutSleepNote{SID: sid})
	all.noting.Unlock()
	err := wait()
	if err == nil {
		all.updateSessions(func(t *sessions.Table) { t.FinishWake(sid) })
	}
	return err
}

// loadSleepNotes loads the sleep notes at the start of a term. The leader waits for the hello of
// each session without a note.
func (all *Mounts) loadSleepNotes(now time.Time, list []state.PutSleepNote) {
	for _, s := range list {
		h := &wire.Hello{}
		err := proto.Unmarshal(s.Has, h)
		var held []locks.Lock
		if err == nil {
			held, err = parseLocks(s.SID, h.Locks)
		}
		if err != nil {
			all.log.Warn("a note of a silent session makes no sense", "session", s.SID, "err", err)
			continue
		}
		note := sessions.SleepNote{Lease: h.Lease, Write: inosFromWire(h.Write), Resting: h.Resting}
		all.table.AddSleeper(now, s.SID, note)
		all.opens.Replace(s.SID, all.pairWithLeaseDirs(h.Open))
		all.locks.Replace(s.SID, held)
	}
}
