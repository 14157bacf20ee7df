package mounts

import (
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

// ListSessions returns the condition of each mount that has a session.
func (all *Mounts) ListSessions() []status.Mount {
	var rows []state.Session
	all.term.View(func(v *state.View) { rows = v.Sessions() })
	out := make([]status.Mount, len(rows))
	for i, row := range rows {
		out[i] = status.Mount{ID: row.SID.String(), Client: row.Client, MountPoint: row.MountPoint, Host: row.Host,
			Began: row.Began}
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	now := time.Now()
	for i := range out {
		m, sid := &out[i], rows[i].SID
		m.State, m.VolumeLease = all.table.State(now, sid), all.table.Writer(lcfs.WholeVolume) == sid
		m.Leases, m.Recalled = all.table.Leases(sid)
		m.Takeover, m.Version = all.takeovers[sid], all.versions[sid]
		m.Traffic = &status.Traffic{}
		if done := all.tallies.of[sid]; done != nil {
			m.Tally, *m.Traffic = done.Tally, done.describeTraffic(now)
		}
		if t := all.byID[sid]; t != nil {
			told := t.told.Load()
			m.Forgeable, m.Unsettled = !t.bindsKeys, told.GetPending()
			m.Oldest = (time.Duration(told.GetOldest()) * time.Millisecond).Seconds()
		}
	}
	return out
}

// WithoutShards returns the places of the sessions whose mounts have not said that they decode
// shards, in a hello to this leader or in a sleep note.
func (all *Mounts) WithoutShards() (places []string) {
	var rows []state.Session
	all.term.View(func(v *state.View) { rows = v.Sessions() })
	all.mu.Lock()
	defer all.mu.Unlock()
	for i := range rows {
		if !all.decoders[rows[i].SID] {
			places = append(places, rows[i].Place())
		}
	}
	return places
}
