package mounts

import (
	"time"

	"lcfs/master/internal/sessions"
	"lcfs/master/internal/state"
)

// replacedEvery is the time between two looks at all sessions for those that others have replaced,
// while mounts come.
const replacedEvery = 2 * time.Second

// began has endReplaced look once it is known who is silent. The zero Session stands for those that
// have begun under an earlier leader, who may not have come to it.
func (all *Mounts) began(s state.Session) {
	time.AfterFunc(sessions.SilentLimit+time.Second, func() { all.begun.add(s) })
}

// endReplaced ends the sessions that mounts which died have left behind, if others came to the same
// place after them: one who is only cut off would have made itself heard. begun are sessions that
// have begun, and may have ended meanwhile.
func (all *Mounts) endReplaced(begun []state.Session) {
	var known []state.Session
	all.term.View(func(v *state.View) { known = v.Sessions() })
	type place struct{ member, host, mount string }
	at := func(s state.Session) place { return place{s.Client, s.Host, s.MountPoint} }
	latest := map[place]int64{}
	for _, s := range append(begun, known...) {
		latest[at(s)] = max(latest[at(s)], s.Began)
	}
	now := time.Now()
	for _, s := range known {
		if s.Began == latest[at(s)] {
			continue
		}
		all.mu.Lock()
		late := all.table.State(now, s.SID) == "late"
		all.mu.Unlock()
		if late {
			all.End(s.SID, "another mount came to the same place after it")
		}
	}
	select {
	case <-time.After(replacedEvery):
	case <-all.term.Done():
	}
}
