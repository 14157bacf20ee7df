package sessions

import (
	"slices"
	"time"

	"lcfs/pkg/lcfs"
)

const (
	// on directories, of one session; beyond it half are recalled
	maxLeases = 1 << 16
	// leases that are recalled from a session in quick succession before all are
	several = 8
)

// directory is one that somebody has a lease on, or that a request under way names.
type directory struct {
	holders []holder // one with write, or any number without
	uses    []use
}

type holder struct {
	sid      lcfs.SessionID
	write    bool
	recalled bool
}

type use struct {
	sid   lcfs.SessionID
	write bool
}

// Visit is a request that reads, or changes, what leases on some directories cover, while it is
// worked on.
type Access struct {
	sid   lcfs.SessionID
	write bool
	alone bool
	dirs  []lcfs.Ino
}

// Alone reports whether nobody else has any lease meanwhile.
func (v *Access) Alone() bool { return v.alone }

// Lease is one that a mount says it holds.
type Lease struct {
	Dir   lcfs.Ino
	Write bool
	// it was recalled before, and is on its way back
	Returning bool
}

// Enter asks whether a request of an admitted session may be worked on, one that reads what
// leases on dirs cover, or with write changes it. If so, Leave has to follow. If not, the
// visit is nil: others were asked for their leases, or have yet to say which they have. It may be
// tried again after each change. dirs has none twice.
func (t *Table) BeginAccess(now time.Time, sid lcfs.SessionID, write bool, dirs []lcfs.Ino) (*Access, []Action) {
	if t.alone != (lcfs.SessionID{}) {
		dirs = []lcfs.Ino{lcfs.WholeVolume} // its lease covers them all
	}
	if !t.Settled() && !t.covers(sid, write, dirs) {
		return nil, nil
	}
	recalls, free := t.clear(now, sid, write, dirs)
	if !free {
		return nil, recalls
	}
	v := &Access{sid: sid, write: write, alone: t.alone == sid, dirs: dirs}
	for _, ino := range dirs {
		d := t.dirs[ino]
		if d == nil {
			d = &directory{}
			t.dirs[ino] = d
		}
		d.uses = append(d.uses, use{sid, write})
	}
	return v, nil
}

// covers reports whether the session has leases on all these directories, to write if write is set.
func (t *Table) covers(sid lcfs.SessionID, write bool, dirs []lcfs.Ino) bool {
	s := t.sessions[sid]
	return t.alone == sid || s != nil && !slices.ContainsFunc(dirs, func(ino lcfs.Ino) bool {
		_, has := s.leases[ino]
		return !has || write && !t.dirs[ino].holders[0].write
	})
}

// clear recalls the leases of others that stand against a request. free: there are none.
func (t *Table) clear(now time.Time, sid lcfs.SessionID, write bool, dirs []lcfs.Ino) (recalls []Action, free bool) {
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
				t.disputes.begin(now, ino, sid)
				recalls = t.recall(recalls, now, ino, h)
				if t.sessions[h.sid].often(now) {
					// somebody goes through a tree that another has made
					recalls = t.trim(recalls, now, h.sid, 0)
				}
			}
		}
	}
	return recalls, free
}

// recall asks for the return of a lease.
func (t *Table) recall(actions []Action, now time.Time, ino lcfs.Ino, h *holder) []Action {
	h.recalled = true
	if _, before := t.sessions[h.sid].recalled[ino]; !before {
		t.sessions[h.sid].recalled[ino] = now
		t.changed(t.sessions[h.sid])
	}
	if ino == lcfs.WholeVolume { // the only one that its session has
		return append(actions, Action{Kind: Recall, SID: h.sid, Dirs: []lcfs.Ino{ino}, Number: t.number})
	}
	for i := range actions {
		if actions[i].SID == h.sid {
			actions[i].Dirs = append(actions[i].Dirs, ino)
			return actions
		}
	}
	return append(actions, Action{Kind: Recall, SID: h.sid, Dirs: []lcfs.Ino{ino}})
}

// Made notes that a request which was let in makes directories on which its session keeps a
// lease to write: nobody else can know of them yet. If it fails they never exist, and the
// leases stand in nobody's way.
func (t *Table) GrantNewDirs(sid lcfs.SessionID, dirs []lcfs.Ino) {
	if t.alone == (lcfs.SessionID{}) && t.sessions[sid] != nil {
		for _, ino := range dirs {
			t.grant(ino, sid, true)
		}
	}
}

// Leave ends a visit; done tells whether its request took effect. As a gift, the session
// gets leases on the directories, if it alone uses them. open tells whether another session
// holds anything open there: it may have data that it has not sent, and must not have to
// wait for a lease when it does.
func (t *Table) EndAccess(now time.Time, v *Access, done bool,
	open func(lcfs.Ino, lcfs.SessionID) bool) (actions []Action) {
	for _, ino := range v.dirs {
		d := t.dirs[ino]
		i := slices.Index(d.uses, use{v.sid, v.write})
		d.uses = slices.Delete(d.uses, i, i+1)
	}
	s := t.sessions[v.sid]
	// else a note in the log says what it has, and that is all
	awake := s != nil && now.Sub(s.heard) < SilentLimit
	gift := Action{Kind: Grant, SID: v.sid, Write: v.write}
	for _, ino := range v.dirs {
		if done && awake && s.gifts && !v.alone && t.alone == (lcfs.SessionID{}) && t.free(now, ino, v) &&
			!(v.write && open(ino, v.sid)) {
			t.grant(ino, v.sid, v.write)
			gift.Dirs = append(gift.Dirs, ino)
		}
		t.tidy(ino)
	}
	if len(gift.Dirs) > 0 {
		actions = append(actions, gift)
	}
	if s != nil && len(s.leases)-len(s.recalled) > maxLeases {
		actions = t.trim(actions, now, v.sid, maxLeases/2)
	}
	return actions
}

// free reports whether the session of a visit may have a lease like it on a directory, and has
// none.
func (t *Table) free(now time.Time, ino lcfs.Ino, v *Access) bool {
	if d := t.disputes.of[ino]; now.Before(d.until) && d.but != v.sid {
		return false
	}
	d := t.dirs[ino]
	for _, h := range d.holders {
		if h.recalled || h.sid == v.sid && (h.write || !v.write) || h.sid != v.sid && (h.write || v.write) {
			return false
		}
	}
	uses := d.uses
	if whole := t.dirs[lcfs.WholeVolume]; whole != nil { // requests of one who had that lease
		uses = slices.Concat(uses, whole.uses)
	}
	return !slices.ContainsFunc(uses, func(u use) bool { return u.sid != v.sid && (u.write || v.write) })
}

// grant notes a lease, maybe in place of a lesser one.
func (t *Table) grant(ino lcfs.Ino, sid lcfs.SessionID, write bool) {
	d := t.dirs[ino]
	if d == nil {
		d = &directory{}
		t.dirs[ino] = d
	}
	s := t.sessions[sid]
	if _, has := s.leases[ino]; has {
		d.remove(sid)
	}
	d.holders = append(d.holders, holder{sid: sid, write: write})
	s.leases[ino] = struct{}{}
	t.changed(s)
	t.retry = true // who waits for several has this one recalled, too
}

// drop notes that a session has no lease on a directory any more.
func (t *Table) drop(ino lcfs.Ino, sid lcfs.SessionID) {
	t.retry = true
	s := t.sessions[sid]
	if s == nil {
		return
	}
	if ino == lcfs.WholeVolume && t.alone == sid {
		t.alone = lcfs.SessionID{}
	}
	if _, has := s.leases[ino]; has {
		t.dirs[ino].remove(sid)
		t.tidy(ino)
	}
	delete(s.leases, ino)
	delete(s.recalled, ino)
	t.changed(s)
}

// remove forgets a holder. There may be thousands, so ask the session first whether it is one.
func (d *directory) remove(sid lcfs.SessionID) {
	d.holders = slices.DeleteFunc(d.holders, func(h holder) bool { return h.sid == sid })
}

// tidy forgets a directory that nobody has a lease on or uses.
func (t *Table) tidy(ino lcfs.Ino) {
	if d := t.dirs[ino]; d != nil && len(d.holders)+len(d.uses) == 0 {
		delete(t.dirs, ino)
	}
}

// often counts leases that were recalled because others wanted them, and reports when there were
// several.
func (s *session) often(now time.Time) bool {
	if now.Sub(s.wanted) > time.Second {
		s.times = 0
	}
	s.wanted = now
	s.times = (s.times + 1) % several
	return s.times == 0
}

// trim recalls all leases of a session but some.
func (t *Table) trim(actions []Action, now time.Time, sid lcfs.SessionID, but int) []Action {
	for ino := range t.sessions[sid].leases {
		d := t.dirs[ino]
		i := slices.IndexFunc(d.holders, func(h holder) bool { return h.sid == sid })
		switch h := &d.holders[i]; {
		case h.recalled:
		case but > 0:
			but--
		default:
			actions = t.recall(actions, now, ino, h)
		}
	}
	return actions
}

// Returned notes that a session has returned leases on directories, or that on the whole volume if
// number is that one's.
func (t *Table) Returned(now time.Time, sid lcfs.SessionID, number uint64, dirs []lcfs.Ino) {
	if number != 0 {
		if dirs = nil; t.alone == sid && t.number == number {
			dirs = []lcfs.Ino{lcfs.WholeVolume}
		}
	}
	for _, ino := range dirs {
		t.drop(ino, sid)
		if d, ok := t.disputes.last(now, ino); ok { // who waits gets its turn, however long this took
			d.until = now.Add(d.length)
			t.disputes.of[ino] = d
		}
	}
}

// Claim notes that these are all leases on directories that a session has, beside that on the whole
// volume: what it was sent and did not get, or returned without our hearing of it, is over. It is
// called after Hello. false: another has one of them, so that the session must not go on.
func (t *Table) Claim(now time.Time, sid lcfs.SessionID, leases []Lease) bool {
	s := t.sessions[sid]
	s.gifts = true
	for ino := range s.leases {
		if ino != lcfs.WholeVolume { // Hello has seen to that
			t.drop(ino, sid)
		}
	}
	for _, l := range leases {
		d := t.dirs[l.Dir]
		if t.alone != (lcfs.SessionID{}) || d != nil && len(d.holders) > 0 && (l.Write || d.holders[0].write) {
			return false
		}
		t.grant(l.Dir, sid, l.Write)
		if l.Returning { // else a greater one might be granted, which the return would end
			t.dirs[l.Dir].holders[len(t.dirs[l.Dir].holders)-1].recalled = true
			s.recalled[l.Dir] = now
			t.changed(s)
		}
	}
	return true
}
