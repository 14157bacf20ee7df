package sessions

import (
	"slices"
	"time"

	"lcfs/pkg/lcfs"
)

// A far mount asks for leases that its programs will probably need. Such a guess must cost other
// mounts little: it recalls no write lease, begins no dispute, and ends no session.

// fewReaders is the most other readers of a directory whose leases UpgradeLeases recalls.
const fewReaders = 4

// OfferLeases gives an admitted session read leases on those of dirs that no other session changes
// or has lately wanted. It recalls nothing. leased lists the dirs that the session's leases cover
// now.
func (t *Table) OfferLeases(now time.Time, sid lcfs.SessionID, dirs []lcfs.Ino) (leased []lcfs.Ino, _ []Action) {
	if t.alone == sid {
		return dirs, nil
	}
	if !t.acceptsGifts(now, sid) {
		return nil, nil
	}
	s := t.sessions[sid]
	var given []lcfs.Ino
	for _, ino := range dirs {
		if _, has := s.leases[ino]; !has && len(s.leases) < maxLeases && t.isFreeToRead(now, sid, ino) {
			t.grantLease(ino, sid, false)
			given = append(given, ino)
		}
		if s.keepsLease(ino) {
			leased = append(leased, ino)
		}
	}
	if len(given) == 0 {
		return leased, nil
	}
	return leased, []Action{{Kind: Grant, SID: sid, Dirs: given}}
}

func (t *Table) isFreeToRead(now time.Time, sid lcfs.SessionID, ino lcfs.Ino) bool {
	if !t.Settled() || ino == lcfs.WholeVolume || t.disputes.isRepeated(now, ino) {
		return false
	}
	if t.dirs[ino] == nil {
		t.dirs[ino] = &directory{}
		defer t.forgetDirIfUnused(ino)
	}
	return t.canGrantReadLease(now, ino, &Access{sid: sid})
}

// keepsLease reports whether the session has a lease on a directory that is not recalled.
func (s *session) keepsLease(ino lcfs.Ino) bool {
	_, has := s.leases[ino]
	_, recalled := s.recalled[ino]
	return has && !recalled
}

// UpgradeLeases turns read leases of an admitted session into write leases, where only a few other
// sessions read. It recalls their leases, and returns these directories as waiting; the caller may
// try them again after each change of the table.
func (t *Table) UpgradeLeases(now time.Time, sid lcfs.SessionID,
	dirs []lcfs.Ino) (waiting []lcfs.Ino, actions []Action) {
	if !t.Settled() || !t.acceptsGifts(now, sid) || t.paused {
		return nil, nil
	}
	free := &Access{sid: sid, write: true}
	for _, ino := range dirs {
		if !t.sessions[sid].keepsLease(ino) || t.disputes.isRepeated(now, ino) || t.Opens.Elsewhere(ino, sid) {
			continue
		}
		holders := t.dirs[ino].holders
		if len(holders) == 1 {
			free.dirs = append(free.dirs, ino)
		} else if t.canRecallCheaply(now, holders) {
			waiting = append(waiting, ino)
			for i := range holders {
				if h := &holders[i]; h.sid != sid && !h.recalled {
					actions = t.recallLease(actions, now, ino, h, true)
				}
			}
		}
	}
	return waiting, append(actions, t.GiveLeases(now, free)...)
}

// canRecallCheaply reports whether the readers of a directory are few and awake.
func (t *Table) canRecallCheaply(now time.Time, readers []leaseHolder) bool {
	isSilent := func(h leaseHolder) bool { return t.Silent(now, h.sid) }
	return len(readers) <= 1+fewReaders && !slices.ContainsFunc(readers, isSilent)
}

// RecallUnused recalls leases that their holder does not need. A mount cannot return a lease
// unasked: the return could cross the grant of a write lease, and end that one.
func (t *Table) RecallUnused(now time.Time, sid lcfs.SessionID, dirs []lcfs.Ino) (actions []Action) {
	if !t.acceptsGifts(now, sid) {
		return nil
	}
	for _, ino := range dirs {
		if t.sessions[sid].keepsLease(ino) {
			actions = t.recallLease(actions, now, ino, t.dirs[ino].findHolder(sid), true)
		}
	}
	return actions
}
