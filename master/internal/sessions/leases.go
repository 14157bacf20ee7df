package sessions

import (
	"slices"
	"time"

	"lcfs/pkg/lcfs"
)

const (
	// most directory leases of one session; above it, half of them are recalled
	maxLeases = 1 << 16
	// after this many recalls in quick succession, all leases of the session are recalled
	several = 8
)

// directory holds the leases on a directory, and the requests under way that use it.
type directory struct {
	holders []leaseHolder // one writer, or any number of readers
	uses    []dirUse
}

type leaseHolder struct {
	sid      lcfs.SessionID
	write    bool
	recalled bool
	due      time.Time // when its hold ends, if a request has recalled the lease; otherwise zero
}

type dirUse struct {
	sid    lcfs.SessionID
	write  bool
	commit *pendingCommit // nil for other requests
}

// Access is a request under way that reads or changes inodes which the leases on some directories
// cover.
type Access struct {
	sid       lcfs.SessionID
	write     bool
	alone     bool
	dirs      []lcfs.Ino
	contested bool // see IsContested

	commit  *pendingCommit
	mayLose bool  // see MayLoseRace
	series  bool  // see ContinueSeries
	turn    *Turn // nil unless this is the access of a running turn
}

// Alone reports whether the session held the volume lease when the access began, so that no other
// session has a lease during it.
func (v *Access) Alone() bool { return v.alone }

// Lease is a directory lease that a mount claims to hold.
type Lease struct {
	Dir   lcfs.Ino
	Write bool
	// Returning says that the lease was recalled and the mount is returning it.
	Returning bool
}

// BeginAccess begins a request of an admitted session. The request reads, or with write changes,
// inodes that the leases on dirs cover; dirs must have no duplicates. The caller must end the
// Access with EndAccess. The Access is nil if other sessions must first return leases or report
// them; a request that can wait then takes a turn (QueueTurn).
func (t *Table) BeginAccess(now time.Time, sid lcfs.SessionID, write bool, dirs []lcfs.Ino) (*Access, []Action) {
	return t.tryAccess(now, dirUse{sid: sid, write: write}, dirs, false)
}

// BeginPatientAccess is BeginAccess for a request that no program waits for. The write leases that
// it recalls have no deadline, so it costs no holder its session.
func (t *Table) BeginPatientAccess(now time.Time, sid lcfs.SessionID, write bool, dirs []lcfs.Ino) (*Access, []Action) {
	return t.tryAccess(now, dirUse{sid: sid, write: write}, dirs, true)
}

func (t *Table) tryAccess(now time.Time, u dirUse, dirs []lcfs.Ino, patient bool) (*Access, []Action) {
	if recalls, free := t.clearLeases(now, u, dirs, patient); !free {
		return nil, recalls
	}
	return t.openAccess(now, u, dirs), nil
}

// leasesCovering returns the leases that a request on dirs has to do with.
func (t *Table) leasesCovering(dirs []lcfs.Ino) []lcfs.Ino {
	if t.alone != (lcfs.SessionID{}) {
		return []lcfs.Ino{lcfs.WholeVolume}
	}
	return dirs
}

// clearLeases recalls the leases of other sessions that conflict with a request. free says that
// there are none, and that no unknown ones can exist.
func (t *Table) clearLeases(now time.Time, u dirUse, dirs []lcfs.Ino, patient bool) (recalls []Action, free bool) {
	dirs = t.leasesCovering(dirs)
	if !t.Settled() && !t.hasLeasesOn(u.sid, u.write, dirs) {
		return nil, false
	}
	recalls, free = t.recallConflicting(now, u.sid, u.write, dirs, patient)
	if u.write {
		t.disputes.noteChange(now, dirs)
	}
	return recalls, free
}

// openAccess records a request that no lease conflicts with.
func (t *Table) openAccess(now time.Time, u dirUse, dirs []lcfs.Ino) *Access {
	v := &Access{sid: u.sid, write: u.write, alone: t.alone == u.sid, dirs: t.leasesCovering(dirs), commit: u.commit}
	for _, ino := range v.dirs {
		d := t.dirs[ino]
		if d == nil {
			d = &directory{}
			t.dirs[ino] = d
		}
		d.uses = append(d.uses, u)
		v.contested = v.contested || t.disputes.isRepeated(now, ino)
	}
	return v
}

// hasLeasesOn reports whether the session has leases on all these directories, to write if write is
// set.
func (t *Table) hasLeasesOn(sid lcfs.SessionID, write bool, dirs []lcfs.Ino) bool {
	s := t.sessions[sid]
	return t.alone == sid || s != nil && !slices.ContainsFunc(dirs, func(ino lcfs.Ino) bool {
		_, has := s.leases[ino]
		return !has || write && !t.dirs[ino].holders[0].write
	})
}

// recallConflicting recalls the leases of other sessions that conflict with a request. free says
// that there are none.
func (t *Table) recallConflicting(now time.Time, sid lcfs.SessionID, write bool, dirs []lcfs.Ino,
	patient bool) (recalls []Action, free bool) {
	free = true
	for _, ino := range dirs {
		d := t.dirs[ino]
		if d == nil {
			continue
		}
		for i := range d.holders {
			h := &d.holders[i]
			if h.sid == sid || !write && !h.write {
				continue
			}
			free = false
			if !h.recalled {
				recalls = t.recallForRequest(recalls, now, ino, h, patient)
				if t.NoteRecall != nil {
					t.NoteRecall(Conflict{Dir: ino, Asker: sid, Holder: h.sid})
				}
			} else if s := t.sessions[h.sid]; !patient && !s.hasRecallDeadline(ino) {
				// the deadline begins now; a second recall could cross the return
				delete(s.unhurried, ino)
				s.recalled[ino] = now
				t.updateSession(s)
			}
		}
	}
	return recalls, free
}

// recallForRequest recalls a lease that another session's request conflicts with.
func (t *Table) recallForRequest(actions []Action, now time.Time, ino lcfs.Ino, h *leaseHolder, patient bool) []Action {
	if !slices.ContainsFunc(t.dirs[ino].holders, func(other leaseHolder) bool { return !other.due.IsZero() }) {
		t.disputes.noteRecall(now, ino)
	}
	s := t.sessions[h.sid]
	h.due = now.Add(s.hold.left(now))
	actions = t.recallLease(actions, now, ino, h, patient)
	if !t.disputes.isRepeated(now, ino) && s.noteRecallInBurst(now) {
		// the other session is walking a tree that the holder has made, or has read
		actions = t.recallLeases(actions, now, h.sid, leaseChoice{onlyRead: !h.write}, patient)
	}
	return actions
}

// recallLease asks for the return of a lease.
func (t *Table) recallLease(actions []Action, now time.Time, ino lcfs.Ino, h *leaseHolder, patient bool) []Action {
	h.recalled = true
	s := t.sessions[h.sid]
	if _, before := s.recalled[ino]; !before {
		if s.recalled[ino] = now; patient && h.write {
			s.unhurried[ino] = struct{}{}
		}
		t.updateSession(s)
	}
	if ino == lcfs.WholeVolume { // the session has no other lease
		return append(actions, Action{Kind: Recall, SID: h.sid, Dirs: []lcfs.Ino{ino}, Number: t.number})
	}
	for i := range actions {
		if actions[i].Kind == Recall && actions[i].SID == h.sid {
			actions[i].Dirs = append(actions[i].Dirs, ino)
			return actions
		}
	}
	return append(actions, Action{Kind: Recall, SID: h.sid, Dirs: []lcfs.Ino{ino}, Length: s.hold.left(now)})
}

// GrantNewDirs grants write leases on the directories that an admitted request creates: no other
// session can know them yet. If the request fails, the directories never exist and the leases block
// nothing.
func (t *Table) GrantNewDirs(sid lcfs.SessionID, dirs []lcfs.Ino) {
	if t.alone == (lcfs.SessionID{}) && t.sessions[sid] != nil {
		for _, ino := range dirs {
			t.grantLease(ino, sid, true)
		}
	}
}

// EndAccess ends an access; done says whether its request took effect. As a gift, the session gets
// leases on the directories that no other session uses.
func (t *Table) EndAccess(now time.Time, v *Access, done bool) (actions []Action) {
	for _, ino := range v.dirs {
		d := t.dirs[ino]
		i := slices.Index(d.uses, dirUse{v.sid, v.write, v.commit})
		d.uses = slices.Delete(d.uses, i, i+1)
	}
	if done {
		actions = t.GiveLeases(now, v)
	}
	for _, ino := range v.dirs {
		t.forgetDirIfUnused(ino)
	}
	s := t.sessions[v.sid]
	if v.commit != nil {
		t.stirQueues(v.dirs...)
		if done && s != nil {
			actions = append(actions, t.endUsedTurns(now, s, v.commit.Commit)...)
		}
	}
	if s != nil && len(s.leases)-len(s.recalled) > maxLeases {
		actions = t.recallLeases(actions, now, v.sid, leaseChoice{spare: maxLeases / 2}, false)
	}
	return actions
}

// grantLease records a lease, which replaces the session's earlier lease on the directory.
func (t *Table) grantLease(ino lcfs.Ino, sid lcfs.SessionID, write bool) {
	d := t.dirs[ino]
	if d == nil {
		d = &directory{}
		t.dirs[ino] = d
	}
	s := t.sessions[sid]
	if _, has := s.leases[ino]; has {
		d.removeHolder(sid)
	}
	d.holders = append(d.holders, leaseHolder{sid: sid, write: write})
	s.leases[ino] = struct{}{}
	t.updateSession(s)
	t.noteLeaseChange(ino) // a waiting request must recall this lease, too
}

// dropLease removes a session's lease on a directory.
func (t *Table) dropLease(ino lcfs.Ino, sid lcfs.SessionID) {
	t.noteLeaseChange(ino)
	s := t.sessions[sid]
	if s == nil {
		return
	}
	if ino == lcfs.WholeVolume && t.alone == sid {
		t.alone = lcfs.SessionID{}
	}
	if _, has := s.leases[ino]; has {
		t.dirs[ino].removeHolder(sid)
		t.forgetDirIfUnused(ino)
	}
	delete(s.leases, ino)
	delete(s.recalled, ino)
	delete(s.unhurried, ino)
	t.updateSession(s)
}

// noteLeaseChange has the requests that wait for a directory try again.
func (t *Table) noteLeaseChange(ino lcfs.Ino) {
	t.retry = true
	t.stirQueues(ino)
	t.queues.stirAll = t.queues.stirAll || ino == lcfs.WholeVolume
}

// findHolder returns the lease of a session, which must have one.
func (d *directory) findHolder(sid lcfs.SessionID) *leaseHolder {
	return &d.holders[slices.IndexFunc(d.holders, func(h leaseHolder) bool { return h.sid == sid })]
}

// removeHolder deletes a holder. There may be thousands, so check session.leases before calling it.
func (d *directory) removeHolder(sid lcfs.SessionID) {
	d.holders = slices.DeleteFunc(d.holders, func(h leaseHolder) bool { return h.sid == sid })
}

// forgetDirIfUnused forgets a directory that has no leases and no requests.
func (t *Table) forgetDirIfUnused(ino lcfs.Ino) {
	if d := t.dirs[ino]; d != nil && len(d.holders)+len(d.uses) == 0 {
		delete(t.dirs, ino)
	}
}

// noteRecallInBurst counts a recall that another session caused, and reports whether it completes a
// run of several in quick succession.
func (s *session) noteRecallInBurst(now time.Time) bool {
	if now.Sub(s.wanted) > time.Second {
		s.times = 0
	}
	s.wanted = now
	s.times = (s.times + 1) % several
	return s.times == 0
}

// RecallAll recalls all leases of a session.
func (t *Table) RecallAll(now time.Time, sid lcfs.SessionID) []Action {
	return t.recallLeases(nil, now, sid, leaseChoice{}, false)
}

// leaseChoice selects leases of a session; the zero value selects all.
type leaseChoice struct {
	onlyRead bool
	spare    int // number of leases to leave out
}

// recallLeases recalls a session's leases.
func (t *Table) recallLeases(actions []Action, now time.Time, sid lcfs.SessionID, which leaseChoice,
	patient bool) []Action {
	for ino := range t.sessions[sid].leases {
		switch h := t.dirs[ino].findHolder(sid); {
		case h.recalled || h.write && which.onlyRead:
		case which.spare > 0:
			which.spare--
		default:
			actions = t.recallLease(actions, now, ino, h, patient)
		}
	}
	return actions
}

// ReturnLeases records that a session has returned the leases on dirs or, if number is not 0, the
// volume lease with that number.
func (t *Table) ReturnLeases(now time.Time, sid lcfs.SessionID, number uint64, dirs []lcfs.Ino) {
	if number != 0 {
		if dirs = nil; t.alone == sid && t.number == number {
			dirs = []lcfs.Ino{lcfs.WholeVolume}
		}
	}
	s := t.sessions[sid]
	if s == nil {
		return
	}
	for _, ino := range dirs {
		if _, has := s.leases[ino]; has {
			t.disputes.noteReturn(now, ino, t.dirs[ino].findHolder(sid))
		}
		t.dropLease(ino, sid)
	}
	s.stopHoldIfDone(now)
}

// Claim replaces a session's directory leases with the ones that its hello claims. That voids
// grants that the mount never got, and completes returns that the leader never got. Call it after
// Hello. Claim returns false if another session has a conflicting lease; the session must then end.
func (t *Table) Claim(now time.Time, sid lcfs.SessionID, leases []Lease) bool {
	s := t.sessions[sid]
	for ino := range s.leases {
		if ino != lcfs.WholeVolume { // Hello has handled the volume lease
			t.dropLease(ino, sid)
		}
	}
	for _, l := range leases {
		d := t.dirs[l.Dir]
		if t.alone != (lcfs.SessionID{}) || d != nil && len(d.holders) > 0 && (l.Write || d.holders[0].write) {
			return false
		}
		t.grantLease(l.Dir, sid, l.Write)
		if l.Returning { // otherwise a write lease might be granted, which the return would end
			t.dirs[l.Dir].holders[len(t.dirs[l.Dir].holders)-1].recalled = true
			s.recalled[l.Dir] = now
			t.updateSession(s)
		}
	}
	return true
}
