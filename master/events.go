package master

import (
	"context"
	"encoding/hex"
	"fmt"
	"strings"
	"time"

	"lcfs/master/internal/events"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/tally"
	"lcfs/pkg/wire"
)

// observer is the leader as package events looks at it.
type observer struct {
	*leader
	before *tally.Sum // when Work was last called

	mounts []events.Mount
	late   []sessionStatus // those of them with certificates that should have been renewed
	number uint64          // mounts.Changes, when it last looked at all of them
	at     time.Time       // when that was
}

const mountsEvery = time.Minute // all mounts are looked at, also if none has come or gone

// lookAtMounts reads who has mounted the volume, if that may be different from the last time.
func (l *observer) lookAtMounts() {
	number := l.leader.mounts.Changes()
	if number == l.number && time.Since(l.at) < mountsEvery {
		return
	}
	l.number, l.at, l.mounts, l.late = number, time.Now(), nil, nil
	for _, s := range l.sessionStatus() {
		l.mounts = append(l.mounts, events.Mount{SID: s.sid, Place: s.Host + ":" + s.Mount})
		if s.late() {
			l.late = append(l.late, s)
		}
	}
}

// Work returns what programs have done since it was last called.
func (l *observer) Work() events.Work {
	now := l.leader.mounts.Tally()
	s := now.Since(l.before)
	l.before = now
	return events.Work{Read: s.Read, Written: s.Written, Operations: s.Count(),
		Median: uint64(s.Quantile(0.5)), Slow: uint64(s.Quantile(0.99))}
}

// See returns how all is now.
func (l *observer) See() *events.ClusterView {
	l.lookAtMounts()
	s := lookWith(l.leader, l.late)
	out := &events.ClusterView{Leader: l.term.ID, Health: s.Health, Settings: settings(l.leader),
		Yielded: l.snapshots.Yielded().Last, Authority: l.authority(), Servers: l.everyServer(s),
		Room: roomOf(s, l.m.cfg.Private), Incarnation: l.term.Cluster().Incarnation, Lost: l.memory.lost.Load()}
	if len(s.Reasons) > 0 && s.Health != healthy {
		out.Reason = s.Reasons[0].What
	}
	out.Mounts, out.Looked = l.mounts, l.at
	news := l.leader.mounts.MountEvents()
	out.Ended = news.Ended
	for place, u := range news.Undone {
		out.Undone = append(out.Undone, events.Undone{Place: place, At: u.At, Changes: u.Changes})
	}
	if b := l.replicas.Balance(); b.Moving > 0 {
		out.Moving = fmt.Sprintf("%s to %s", names(b.From), names(b.To))
	}
	l.term.View(func(v *state.View) {
		for _, s := range v.Snapshots() {
			if !s.Scheduled && !s.Going {
				out.Snapshots = append(out.Snapshots, events.Snapshot{Number: s.Number, Name: s.Name})
			}
		}
		if row, ok := v.Keyring(); ok {
			if k, err := keys.ParseKeyring(row.Data); err == nil {
				out.Keyring, out.Keys = fmt.Sprint(k.Generation(), ".", k.Serial()), len(k.Slots())
			}
		}
	})
	for key, value := range l.snapshots.Schedule() {
		out.Settings["snapshot schedule "+key] = value
	}
	return out
}

// roomOf sums up the chunkservers that live. A mount's own cluster has one of them, and misses no
// copies.
func roomOf(s *status, private bool) (r events.Room) {
	for _, c := range s.Chunkservers {
		if c.State != "left" && c.State != "dead" {
			r.Used, r.Capacity = r.Used+c.Used, r.Capacity+c.Capacity
		}
	}
	if !private {
		r.Missing = s.Chunks.UnderReplicated
	}
	return r
}

func names(servers []lcfs.ServerID) string {
	all := make([]string, len(servers))
	for i, id := range servers {
		all[i] = string(id)
	}
	return strings.Join(all, ", ")
}

func (l *observer) authority() string {
	fingerprint := l.term.Secrets().CA.Fingerprint()
	return hex.EncodeToString(fingerprint[:])
}

// everyServer joins what the status says of servers with those that have left.
func (l *observer) everyServer(s *status) (out []events.Server) {
	known := l.servers.ListServers()
	for _, m := range s.Masters {
		server := events.Server{ID: m.ID, Role: lcfs.RoleMaster, Said: m.Size > 0}
		if m.Until != nil {
			server.Kept, server.Until = m.Kept, *m.Until
		}
		switch {
		case !m.Alive && !m.Leader:
			server.State = events.Dead
		case m.Votes:
			server.State = events.Alive
		}
		out = append(out, server)
	}
	draining := l.replicas.Draining()
	var rows []state.Server
	l.term.View(func(v *state.View) { rows = v.Servers() })
	for _, row := range rows {
		server := events.Server{ID: row.ID, Role: row.Role}
		switch {
		case row.State == state.ServerLeft:
			server.State = events.Left
			if strings.HasPrefix(string(row.ID), clientPrefix) {
				server.Role = lcfs.RoleClient
			}
		case row.Role != lcfs.RoleChunkserver || row.State == state.ServerEnrolled:
			continue
		case row.State == state.ServerDead:
			server.State, server.Why = events.Dead, known[row.ID].Silent
		case row.ID == draining:
			server.State = events.Draining
		default:
			server.State = events.Alive
		}
		if u := known[row.ID].Usage; u != nil && row.Role == lcfs.RoleChunkserver {
			server.Heard = true
			for _, d := range u.Sick {
				server.Sick = append(server.Sick, events.Disk{Dir: d.Dir, Failed: d.Failed, Why: d.Why})
			}
		}
		out = append(out, server)
	}
	return out
}

// Events tells what has happened. Each master knows it, so there need not be a leader.
func (a admin) Events(ctx context.Context, r *wire.EventsRequest) (*wire.EventsReply, error) {
	if err := a.allowed(ctx, true); err != nil {
		return nil, wire.ToStatus(err)
	}
	reply := &wire.EventsReply{}
	a.m.state.View(func(v *state.View) {
		newest := state.LastEvent(v)
		if r.Last > 0 {
			r.After = max(r.After, newest-min(newest, uint64(r.Last)))
		}
		for _, e := range state.Events(v, r.After, term.PageSize) {
			if reply.Next = e.Number; e.At >= r.Since {
				reply.Events = append(reply.Events, &wire.Event{Number: e.Number, At: e.At, Kind: e.Kind,
					Server: string(e.Server), Object: e.Object, Text: e.Text})
			}
		}
		if reply.Next == newest {
			reply.Next = 0
		}
	})
	return reply, nil
}
