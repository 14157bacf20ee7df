package report

import (
	"cmp"
	"context"
	"encoding/json"
	"math"
	"slices"
	"time"

	"lcfs/internal/clustersetting"
	"lcfs/internal/status"
	"lcfs/master/internal/events"
	"lcfs/master/internal/snapshots"
	"lcfs/master/internal/state"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/version"
)

// The dashboard shows at most so many of each.
const (
	shownMounts    = 100
	shownProjects  = 50
	shownVolumes   = 50
	shownEvents    = 50
	shownSnapshots = 20
	shownKeys      = 100
)

// Page is the JSON that the dashboard's script reads. The status comes from the leader; all else
// comes from this master's state, and so is there without a leader, too.
type Page struct {
	Master    lcfs.ServerID     `json:"master"`
	Time      time.Time         `json:"time"`       // a browser's clock may be wrong
	Local     bool              `json:"local"`      // the master runs inside a mount
	OldLeader bool              `json:"old_leader"` // the leader knows no versions
	Status    status.Cluster    `json:"status"`     // with the mounts and projects that need attention most
	Machines  []pageMachine     `json:"machines"`
	Mounts    int               `json:"mounts"`
	Projects  int               `json:"projects"`
	Volumes   int               `json:"volumes,omitempty"`
	Events    []pageEvent       `json:"events"`    // the newest first
	Snapshots []pageSnapshot    `json:"snapshots"` // the newest first
	Schedule  [3]uint32         `json:"schedule"`  // the hourly, daily and weekly snapshots to keep
	Settings  map[string]string `json:"settings"`
	Keys      []pageSlot        `json:"keys"`
	KeyCount  int               `json:"key_count"`
}

type pageEvent struct {
	At   time.Time `json:"at"`
	Text string    `json:"text"`
}

type pageSnapshot struct {
	Name  string `json:"name"`
	Bytes int64  `json:"bytes"`
}

// pageSlot is a slot of the keyring, with the place of its member's newest mount.
type pageSlot struct {
	Label    string    `json:"label"`
	ReadOnly bool      `json:"read_only"`
	Host     string    `json:"host"`
	Mounted  time.Time `json:"mounted,omitzero"`
}

// buildPage returns the Page.
func (w *Web) buildPage(ctx context.Context) (any, error) {
	p := Page{Master: w.Self.ID, Local: w.Self.Private, Events: []pageEvent{}, Snapshots: []pageSnapshot{},
		Keys: []pageSlot{}}
	b, err := w.Status(ctx)
	if err == nil {
		err = json.Unmarshal(b, &p.Status)
	}
	if err != nil {
		return nil, err
	}
	p.Time, p.Machines = time.Now(), groupByMachine(&p.Status)
	p.Status.Reasons = mergeDeaths(&p.Status, p.Machines)
	p.markOldLeader(w.Self.Version)
	p.cutLists()
	p.shortenVersions()
	w.Self.State.View(func(v *state.View) {
		n, s := v.LastEvent(), v.Schedule()
		for _, e := range slices.Backward(v.Events(n-min(n, shownEvents), shownEvents)) {
			p.Events = append(p.Events, pageEvent{time.Unix(0, e.At), e.Text})
		}
		p.Settings, p.Schedule = w.Settings(v), [3]uint32{s.Hourly, s.Daily, s.Weekly}
		p.addKeys(v)
	})
	for _, s := range clustersetting.All {
		if value, ok := p.Settings[s.Name]; ok {
			p.Settings[s.Name] = s.Format(value)
		}
	}
	all := snapshots.List(w.Self.State, state.AllVolumes).Snapshots
	for _, s := range slices.Backward(all[max(0, len(all)-shownSnapshots):]) {
		p.Snapshots = append(p.Snapshots, pageSnapshot{s.Name, s.Bytes})
	}
	return p, nil
}

// markOldLeader adds the two versions that are known if the leader reports none: the leader is old,
// and this master has its own.
func (p *Page) markOldLeader(own string) {
	s := &p.Status
	p.OldLeader = s.Leaderless == nil &&
		slices.ContainsFunc(s.Masters, func(m status.Master) bool { return m.Leader && m.Version == "" })
	if !p.OldLeader {
		return
	}
	for i := range s.Masters {
		if m := &s.Masters[i]; m.ID == p.Master {
			m.Version = own
		} else if m.Leader {
			m.Version = version.Unreported
		}
	}
	s.PlanUpgrade(status.Installation{})
}

// cutLists keeps the mounts that are in trouble or busiest, and the fullest projects and volumes.
func (p *Page) cutLists() {
	wait := func(m *status.Mount) int {
		if m.State == "late" || m.State == "lost" {
			return math.MaxInt
		}
		return int(m.Oldest) + min(len(m.Rivals), 1)
	}
	mounts, projects := p.Status.Mounts, p.Status.Projects
	slices.SortStableFunc(mounts, func(a, b status.Mount) int {
		return cmp.Or(cmp.Compare(wait(&b), wait(&a)), cmp.Compare(b.Load(), a.Load()), cmp.Compare(a.Host, b.Host))
	})
	p.Mounts, p.Status.Mounts = len(mounts), mounts[:min(len(mounts), shownMounts)]
	status.SortFullest(projects)
	p.Projects, p.Status.Projects = len(projects), projects[:min(len(projects), shownProjects)]
	volumes := p.Status.Volumes
	status.SortFullestVolumes(volumes)
	p.Volumes, p.Status.Volumes = len(volumes), volumes[:min(len(volumes), shownVolumes)]
	p.Status.CutVolumeNotes()
}

func (p *Page) shortenVersions() {
	s := &p.Status
	for i := range s.Masters {
		s.Masters[i].Version = s.Masters[i].ShortVersion()
	}
	for i := range s.Chunkservers {
		s.Chunkservers[i].Version = s.Chunkservers[i].ShortVersion()
	}
	for i := range s.Mounts {
		s.Mounts[i].Version = s.Mounts[i].ShortVersion()
	}
	if s.Upgrade != nil {
		s.Upgrade.Version = version.Shorten(s.Upgrade.Version)
	}
}

func (p *Page) addKeys(v *state.View) {
	row, _ := v.Keyring()
	ring, err := keys.ParseKeyring(row.Data)
	if err != nil {
		return // there is no volume yet
	}
	slots := ring.Slots()
	p.KeyCount = len(slots)
	for _, s := range slots[:min(len(slots), shownKeys)] {
		key := pageSlot{Label: s.Label, ReadOnly: s.OnlyReads()}
		if last, ok := v.LastMount(s.Member()); ok {
			key.Host, key.Mounted = last.Host, time.Unix(0, last.At)
		}
		p.Keys = append(p.Keys, key)
	}
}

// lastDaySeries returns seven numbers for each sample of the last day: its time, the bytes read and
// written, the median and the 99th percentile of the operations' durations in nanoseconds, the
// number of operations, and the bytes used on all disks.
func (w *Web) lastDaySeries() any {
	day := [][7]uint64{}
	w.Self.State.View(func(v *state.View) {
		for _, m := range events.Minutes(v, time.Now().Add(-24*time.Hour)) {
			day = append(day, [7]uint64{uint64(m.At.Unix()), m.Read, m.Written, m.Median, m.Slow, m.Operations, m.Used})
		}
	})
	return day
}
