package mounts

import (
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

// ListSessions returns the condition of each mount that has a session.
func (vs *Volumes) ListSessions() []status.Mount {
	rows := vs.readSessions()
	out := make([]status.Mount, 0, len(rows))
	rivalries := map[*Mounts]*rivalry{}
	for i := range rows {
		all := vs.find(rows[i].Volume())
		if all == nil {
			continue
		}
		m := all.describeSession(&rows[i])
		if m.Traffic.LeaseWait >= status.NotableWait {
			if rivalries[all] == nil {
				rivalries[all] = all.sumRecalls()
			}
			m.Rivals = rivalries[all].listRivalsOf(m.Place())
		}
		out = append(out, m)
	}
	return out
}

func (all *Mounts) describeSession(row *state.Session) status.Mount {
	m := status.Mount{ID: row.SID.String(), Client: row.Client, MountPoint: row.MountPoint, Host: row.Host,
		Began: row.Began}
	all.mu.Lock()
	defer all.mu.Unlock()
	now, sid := time.Now(), row.SID
	m.State, m.VolumeLease = all.table.State(now, sid), all.table.Writer(lcfs.WholeVolume) == sid
	m.Leases, m.Recalled = all.table.Leases(sid)
	if m.Resting = all.table.Rests(sid); m.Resting {
		m.State = status.Away
		if all.byID[sid] != nil {
			m.State = "live"
		}
	}
	if all.resumed != nil {
		m.State, m.Recalled = status.Suspended, 0 // no mount waits for the leases that Suspend has recalled
	}
	m.Takeover, m.Version = all.takeovers[sid], all.versions[sid]
	m.Traffic = &status.Traffic{}
	if done := all.tallies.of[sid]; done != nil {
		m.Tally, *m.Traffic = done.Tally, done.describeTraffic(now)
	}
	if t := all.byID[sid]; t != nil {
		told := t.told.Load()
		m.Unsettled = told.GetPending()
		m.Oldest = (time.Duration(told.GetOldest()) * time.Millisecond).Seconds()
		for _, p := range told.GetStopped() {
			m.Stopped = append(m.Stopped, status.Program{PID: p.Pid, Started: p.Started})
		}
	}
	return m
}
