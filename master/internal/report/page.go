package report

import (
	"cmp"
	"context"
	"encoding/json"
	"math"
	"slices"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/events"
	"lcfs/master/internal/snapshots"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

// The dashboard shows at most so many of each.
const (
	shownMounts    = 100
	shownProjects  = 50
	shownEvents    = 50
	shownSnapshots = 20
)

// Page is the JSON that the dashboard's script reads. The status comes from the leader; the events
// and snapshots come from this master's state.
type Page struct {
	Master    lcfs.ServerID  `json:"master"`
	Status    status.Cluster `json:"status"` // with the mounts and projects that need attention most
	Mounts    int            `json:"mounts"`
	Projects  int            `json:"projects"`
	Events    []pageEvent    `json:"events"`    // the newest first
	Snapshots []pageSnapshot `json:"snapshots"` // the newest first
}

type pageEvent struct {
	At   time.Time `json:"at"`
	Text string    `json:"text"`
}

type pageSnapshot struct {
	Name  string `json:"name"`
	Bytes int64  `json:"bytes"`
}

// buildPage returns the Page.
func (w *Web) buildPage(ctx context.Context) (any, error) {
	now := Page{Master: w.Self.ID, Events: []pageEvent{}, Snapshots: []pageSnapshot{}}
	b, err := w.Status(ctx)
	if err == nil {
		err = json.Unmarshal(b, &now.Status)
	}
	if err != nil {
		return nil, err
	}
	mounts := now.Status.Mounts
	wait := func(s status.Mount) int {
		if s.State != "live" {
			return math.MaxInt
		}
		return int(s.Oldest)
	}
	slices.SortStableFunc(mounts, func(a, b status.Mount) int { return cmp.Compare(wait(b), wait(a)) })
	now.Mounts, now.Status.Mounts = len(mounts), mounts[:min(len(mounts), shownMounts)]
	projects := now.Status.Projects
	status.SortFullest(projects)
	now.Projects, now.Status.Projects = len(projects), projects[:min(len(projects), shownProjects)]
	var last []state.Event
	w.Self.State.View(func(v *state.View) {
		n := v.LastEvent()
		last = v.Events(n-min(n, shownEvents), shownEvents)
	})
	for _, e := range slices.Backward(last) {
		now.Events = append(now.Events, pageEvent{time.Unix(0, e.At), e.Text})
	}
	all := snapshots.List(w.Self.State).Snapshots
	for _, s := range slices.Backward(all[max(0, len(all)-shownSnapshots):]) {
		now.Snapshots = append(now.Snapshots, pageSnapshot{s.Name, s.Bytes})
	}
	return now, nil
}

// lastDaySeries returns five numbers for each minute of the last day: its time, the bytes read and
// written, and the median and the 99th percentile of the operations' durations in nanoseconds.
func (w *Web) lastDaySeries() any {
	day := [][5]uint64{}
	w.Self.State.View(func(v *state.View) {
		for _, m := range events.Minutes(v, time.Now().Add(-24*time.Hour)) {
			day = append(day, [5]uint64{uint64(m.At.Unix()), m.Read, m.Written, m.Median, m.Slow})
		}
	})
	return day
}
