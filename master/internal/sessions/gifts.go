package sessions

import (
	"slices"
	"time"

	"lcfs/pkg/lcfs"
)

// GiveLeases gives the gifts of EndAccess while the access is under way. The mount can then trust
// the rows that the leader reads afterwards. A turn that gets no write lease gets a read lease, so
// that the further steps of its program need not wait again.
func (t *Table) GiveLeases(now time.Time, v *Access) (actions []Action) {
	if v.alone || !t.acceptsGifts(now, v.sid) {
		return nil
	}
	read := Action{Kind: Grant, SID: v.sid}
	write := Action{Kind: Grant, SID: v.sid, Write: true}
	for _, ino := range v.dirs {
		grant := &read
		if open, ok := t.canGrantWriteLease(now, ino, v); ok {
			grant, write.Open = &write, append(write.Open, open...)
		} else if v.write && v.turn == nil || !t.canGrantReadLease(now, ino, v) {
			continue
		}
		t.grantLease(ino, v.sid, grant.Write)
		grant.Dirs = append(grant.Dirs, ino)
		grant.Disputed = grant.Disputed || t.disputes.about(now, ino) != nil
	}
	for _, grant := range [...]Action{read, write} {
		if len(grant.Dirs) > 0 {
			actions = append(actions, grant)
		}
	}
	return actions
}

// acceptsGifts reports whether a session may get leases on directories. A silent session gets none:
// its sleep note must list all that it has.
func (t *Table) acceptsGifts(now time.Time, sid lcfs.SessionID) bool {
	s := t.sessions[sid]
	isAwake := s != nil && s.hello && now.Sub(s.heard) < SilentLimit
	return isAwake && t.alone == lcfs.SessionID{}
}

// canGrantReadLease reports whether the session of an access may get a read lease on a directory.
func (t *Table) canGrantReadLease(now time.Time, ino lcfs.Ino, v *Access) bool {
	isWithheld := v.turn == nil && t.disputes.about(now, ino).withholdsReadLeases(now)
	return !isWithheld && t.isFreeForLease(ino, v, false)
}

// canGrantWriteLease reports whether the session of an access may get the write lease on a
// directory. open lists the inodes under that lease which other sessions have open.
func (t *Table) canGrantWriteLease(now time.Time, ino lcfs.Ino, v *Access) (open []lcfs.Ino, ok bool) {
	if !v.write || t.paused || !t.isFreeForLease(ino, v, true) {
		return nil, false
	}
	if !t.Opens.Elsewhere(ino, v.sid) {
		return nil, v.series || !t.disputes.isRepeated(now, ino)
	}
	if !v.series || t.mayWaitForWriter(v.sid) {
		return nil, false
	}
	return t.Opens.listElsewhere(ino, v.sid)
}

// mayWaitForWriter reports whether a session has a file open under the write lease of another one.
// Its flush may then wait for that session.
func (t *Table) mayWaitForWriter(sid lcfs.SessionID) bool {
	if t.Opens.Len(sid) > maxExaminedOpens {
		return true
	}
	for _, home := range t.Opens.by[sid] {
		if writer := t.Writer(home); writer != sid && writer != (lcfs.SessionID{}) {
			return true
		}
	}
	return false
}

// isFreeForLease reports whether no lease, request or turn is in the way of a lease for the session
// of an access, and the session does not have that lease yet.
func (t *Table) isFreeForLease(ino lcfs.Ino, v *Access, write bool) bool {
	d := t.dirs[ino]
	for _, h := range d.holders {
		hasLease := h.sid == v.sid && (h.write || !write)
		conflicts := h.sid != v.sid && (h.write || write)
		// A turn that has waited may join the readers whose leases are recalled: they came before
		// it.
		isReturning := h.recalled && (v.turn == nil || h.sid == v.sid)
		if hasLease || conflicts || isReturning {
			return false
		}
	}
	uses := d.uses
	if whole := t.dirs[lcfs.WholeVolume]; whole != nil { // requests that began under the volume lease
		uses = slices.Concat(uses, whole.uses)
	}
	conflicts := func(u dirUse) bool { return u.sid != v.sid && (u.write || write) }
	return !slices.ContainsFunc(uses, conflicts) && !t.isReservedForTurn(ino, v, write)
}
