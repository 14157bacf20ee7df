package mounts

import (
	"time"

	"lcfs/master/internal/sessions"
	"lcfs/master/internal/state"
)

// replacedEvery is the least time between two searches for replaced sessions.
const replacedEvery = 2 * time.Second

// scheduleReplacedCheck schedules endReplacedSessions for the time when it is clear which sessions
// are silent. The zero Session stands for the sessions that began under an earlier leader, which
// may not have run the search.
func (vs *Volumes) scheduleReplacedCheck(s state.Session) {
	time.AfterFunc(sessions.SilentLimit+time.Second, func() { vs.begun.add(s) })
}

// endReplacedSessions ends each silent session whose machine, host and mount point a later session
// uses. Such a session belongs to a dead mount: a mount that was only cut off would have been heard
// by now. begun lists new sessions, which may have ended meanwhile.
func (vs *Volumes) endReplacedSessions(begun []state.Session) {
	known := vs.readSessions()
	type place struct{ member, host, mount string }
	at := func(s state.Session) place { return place{s.Client, s.Host, s.MountPoint} }
	latest := map[place]int64{}
	for _, s := range append(begun, known...) {
		latest[at(s)] = max(latest[at(s)], s.Began)
	}
	now := time.Now()
	for _, s := range known {
		all := vs.find(s.Volume())
		if all == nil || s.Began == latest[at(s)] {
			continue
		}
		all.mu.Lock()
		all.recordLastStall()
		isAway := all.table.Rests(s.SID) && all.byID[s.SID] == nil
		late, hasGrace := isAway || all.table.State(now, s.SID) == "late", all.table.HasGrace(now, s.SID)
		all.mu.Unlock()
		if late && hasGrace {
			vs.scheduleReplacedCheck(state.Session{Client: s.Client, Host: s.Host, MountPoint: s.MountPoint,
				Began: latest[at(s)]})
		} else if late {
			all.End(s.SID, "another mount came to the same place after it")
		}
	}
	vs.term.Sleep(replacedEvery)
}
