package master

import (
	"cmp"
	"context"
	"encoding/json"
	"math"
	"net"
	"slices"
	"time"

	"lcfs/master/internal/dashboard"
	"lcfs/master/internal/events"
	"lcfs/master/internal/snapshots"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// how many of each the page shows
const (
	shownMounts    = 100
	shownEvents    = 50
	shownSnapshots = 20
)

// onPage is what the page on this master shows. Only the leader knows how things are; the rest
// every master has in its state.
type onPage struct{ m *Master }

func (p onPage) config() dashboard.Config {
	return dashboard.Config{Now: p.now, Day: p.day, Key: func() *dashboard.Key {
		if s := p.m.secrets.Load(); s != nil {
			key := dashboard.Key(s.PageKey())
			return &key
		}
		return nil
	}}
}

func (p onPage) certificate() *dashboard.Certificate {
	return &dashboard.Certificate{Path: p.m.dir.file(pageFile), Host: p.host()}
}

// host is under which others reach the page: what it was told to listen on, or else the master's.
func (p onPage) host() string {
	host, _, _ := net.SplitHostPort(p.m.cfg.HTTPS)
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host, _, _ = net.SplitHostPort(p.m.addr)
	}
	return host
}

// Dashboard tells where this master's page is, and lets in who asks: he is on the master itself.
func (a admin) Dashboard(ctx context.Context, _ *wire.DashboardRequest) (*wire.DashboardReply, error) {
	if err := a.allowed(ctx, false); err != nil {
		return nil, wire.ToStatus(err)
	}
	r := &wire.DashboardReply{}
	if host, port, err := net.SplitHostPort(a.m.http); err == nil {
		if net.ParseIP(host).IsUnspecified() {
			host = "127.0.0.1"
		}
		r.Here = "http://" + net.JoinHostPort(host, port) + "/"
	}
	shown := onPage{a.m}
	key := shown.config().Key()
	if a.m.https == "" || key == nil {
		return r, nil
	}
	sum, err := shown.certificate().Fingerprint()
	if err != nil {
		return nil, wire.ToStatus(err)
	}
	_, port, _ := net.SplitHostPort(a.m.https)
	now := time.Now()
	r.Link = "https://" + net.JoinHostPort(shown.host(), port) + key.Link(now)
	r.Until, r.Certificate = now.Add(dashboard.LinkLife).Unix(), sum[:]
	return r, nil
}

// pageNow is the JSON that page.js reads.
type pageNow struct {
	Master    lcfs.ServerID  `json:"master"`
	Status    status         `json:"status"` // with the mounts that somebody should look at, if not all
	Mounts    int            `json:"mounts"`
	Events    []pageEvent    `json:"events"` // the newest first, as the snapshots
	Snapshots []pageSnapshot `json:"snapshots"`
}

type pageEvent struct {
	At   time.Time `json:"at"`
	Text string    `json:"text"`
}

type pageSnapshot struct {
	Name  string `json:"name"`
	Bytes int64  `json:"bytes"`
}

// now returns how the cluster is, or what has to be done first.
func (p onPage) now(ctx context.Context) (any, error) {
	now := pageNow{Master: p.m.id, Events: []pageEvent{}, Snapshots: []pageSnapshot{}}
	r, err := admin{m: p.m, local: true}.Status(ctx, &wire.StatusRequest{})
	if err == nil {
		err = json.Unmarshal(r.Json, &now.Status)
	}
	if err != nil {
		return nil, wire.FromStatus(err)
	}
	mounts := now.Status.Sessions
	wait := func(s sessionStatus) int {
		if s.State != "live" {
			return math.MaxInt
		}
		return int(s.Oldest)
	}
	slices.SortStableFunc(mounts, func(a, b sessionStatus) int { return cmp.Compare(wait(b), wait(a)) })
	now.Mounts, now.Status.Sessions = len(mounts), mounts[:min(len(mounts), shownMounts)]
	var last []state.Event
	p.m.state.View(func(v *state.View) {
		n := state.LastEvent(v)
		last = state.Events(v, n-min(n, shownEvents), shownEvents)
	})
	for _, e := range slices.Backward(last) {
		now.Events = append(now.Events, pageEvent{time.Unix(0, e.At), e.Text})
	}
	all := snapshots.List(p.m.state).Snapshots
	for _, s := range slices.Backward(all[max(0, len(all)-shownSnapshots):]) {
		now.Snapshots = append(now.Snapshots, pageSnapshot{s.Name, s.Bytes})
	}
	return now, nil
}

// day returns, for each minute, when it was, the bytes read and written, and the nanoseconds that
// an operation took in the middle and at the slow end.
func (p onPage) day() any {
	day := [][5]uint64{}
	p.m.state.View(func(v *state.View) {
		for _, m := range events.Minutes(v, time.Now().Add(-24*time.Hour)) {
			day = append(day, [5]uint64{uint64(m.At.Unix()), m.Read, m.Written, m.Median, m.Slow})
		}
	})
	return day
}
