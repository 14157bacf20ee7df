package changelog

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"lcfs/fs/internal/diff"
	"lcfs/fs/internal/edits"
	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/snapshotfs"
	"lcfs/internal/when"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
)

// maxChanges limits the changed names of a span. A log with so many entries gets no further span.
const maxChanges = 250_000

var errTooMany = lcfs.Errorf("list changes", lcfs.Limit, "more than %d files have changed", maxChanges)

// The values of Entry.What, beside those of diff.Change.What.
const (
	Permissions = "permissions" // mode, owner or extended attributes
	Existed     = "existed"     // the oldest known version of a file
)

// Present stands for the present volume in Entry.Snapshot.
const Present = "now"

// Query selects the entries of a log. All paths begin at the mount point. They are bytes, because
// a name need not be UTF-8.
type Query struct {
	Path []byte `json:"path"`
	// Since names the snapshot at which the log begins, or is the text of SinceTime. That time
	// counts, unless a snapshot has this name and was taken at this date.
	Since     string    `json:"since,omitempty"`
	SinceTime time.Time `json:"since_time,omitzero"`
	By        string    `json:"by,omitempty"` // a machine
}

// Entry is one change. The directories in its paths have their newest names.
type Entry struct {
	What     string    `json:"change"`
	Path     []byte    `json:"path"`
	From     []byte    `json:"from,omitempty"` // the old path of a moved file
	Dir      bool      `json:"directory,omitempty"`
	Machine  string    `json:"machine"`
	Time     time.Time `json:"time,omitzero"`      // zero if unknown
	Snapshot string    `json:"snapshot,omitempty"` // the first that has this version, if any
	LastIn   string    `json:"last_in,omitempty"`  // the last snapshot that has a removed file
}

// Log is the answer to a Query.
type Log struct {
	Entries   []Entry `json:"entries"`             // newest first
	Dir       bool    `json:"directory,omitempty"` // the path is or was a directory
	Oldest    string  `json:"oldest,omitempty"`    // the oldest snapshot that was read
	Truncated bool    `json:"truncated,omitempty"` // the changes before Oldest were too many
	// Forgotten is edits.List.Forgotten, by the machines' names. It covers the whole volume.
	Forgotten map[string]int64 `json:"forgotten,omitempty"`
	// Unlisted counts each machine's edits before Oldest, if Truncated. It covers the whole volume.
	Unlisted map[string]int64 `json:"unlisted,omitempty"`
}

// Moment is the present volume or a snapshot of it.
type Moment interface {
	diff.Moment
	Lookup(ctx context.Context, dir lcfs.Ino, name string) (ops.Attr, error)
}

// Volume holds the dependencies of Read.
type Volume struct {
	Top       lcfs.Ino          // the directory that the mount shows
	Snapshots []snapshotfs.Info // oldest first
	Edits     *edits.Reader
	// Open opens two snapshots by their names; "" is the present.
	Open func(ctx context.Context, names [2]string) ([2]Moment, diff.SameBytes, error)
	// PlanSearch is diff.Span.PlanSearch between two snapshots; 0 is the present.
	PlanSearch func(ctx context.Context, from, to uint64, below ...lcfs.Ino) (diff.Search, error)
}

// place is a name in a directory. The zero place has the top directory.
type place struct {
	dir  lcfs.Ino
	name string
}

// reader holds the state that one span leaves to the next older one.
type reader struct {
	Volume
	began    time.Time
	since    time.Time
	by       []edits.MachineID // nil: all
	machines edits.Machines

	parts    []string            // of the requested path
	parents  [][]lcfs.Ino        // for each part, the directories that may have it
	oldNames []place             // from which the file was moved
	oldFiles []lcfs.Ino          // the inodes that have these names; only for prefetchPath
	paths    map[lcfs.Ino]string // of directories
	lacking  map[lcfs.Ino]bool   // directories that have their entry diff.Unknown
	found    bool                // the path has existed
	until    uint64              // the number of log.Oldest, or 0
	log      Log
}

// Read answers a query. If a snapshot is deleted meanwhile, the answer may be wrong. Kinds:
// NotFound for the path, the snapshot or the machine; Limit, the newest span has too many changes.
func Read(ctx context.Context, v Volume, q Query) (Log, error) {
	r := &reader{Volume: v, began: time.Now(), paths: map[lcfs.Ino]string{v.Top: ""},
		lacking: map[lcfs.Ino]bool{}, log: Log{Forgotten: map[string]int64{}}}
	r.parts = strings.FieldsFunc(string(q.Path), func(c rune) bool { return c == '/' })
	r.parents = make([][]lcfs.Ino, len(r.parts))
	first, err := r.findFirstSnapshot(q)
	if err != nil {
		return Log{}, err
	}
	if r.machines, err = v.Edits.ListMachines(ctx); err != nil {
		return Log{}, err
	}
	if q.By != "" {
		if r.by, err = r.machines.Find(q.By); err != nil {
			return Log{}, err
		}
	}
	for i := len(v.Snapshots) - 1; i >= first && !r.log.Truncated; i-- {
		err := r.readSpan(ctx, i)
		if err != nil && lcfs.KindOf(err) != lcfs.Limit {
			return Log{}, err
		}
		r.log.Truncated = err != nil || len(r.log.Entries) >= maxChanges && i > max(first, 0)
	}
	if r.log.Truncated {
		if err := r.countUnlisted(ctx, v.Snapshots[max(first, 0)].Number); err != nil {
			return Log{}, err
		}
	}
	if !r.found {
		if first > 0 {
			return Log{}, lcfs.Errorf("find file", lcfs.NotFound, "no file has had this path since then").
				WithRemedy("check the path, or leave out --since")
		}
		return Log{}, lcfs.Errorf("find file", lcfs.NotFound, "no file has or had this path").
			WithRemedy("give a path outside .snapshots; 'lcfs log' of a directory also shows removed files")
	}
	return r.log, nil
}

// findFirstSnapshot returns the index of the snapshot at which the log begins, or -1 if it begins
// before all.
func (r *reader) findFirstSnapshot(q Query) (int, error) {
	since, all := when.When{Text: q.Since, Time: q.SinceTime}, snapshotfs.ListDates(r.Snapshots)
	i, err := since.Choose(all)
	if since.FindNamed(all) >= 0 || q.Since != "" && q.SinceTime.IsZero() && q.Since != snapshotfs.Latest {
		return i, err
	}
	if r.since = q.SinceTime; i >= 0 && all[i].Taken.After(r.since) {
		i-- // it was taken within the minute, and the log includes the seconds before it
	}
	return i, nil // before the oldest snapshot, the log shows as much as is known
}

// readSpan adds the entries of the span that begins at the snapshot with index i.
func (r *reader) readSpan(ctx context.Context, i int) error {
	s, err := r.openSpan(ctx, i)
	if err != nil {
		return err
	}
	if err := s.search(ctx); err != nil {
		return err
	}
	if err := s.describeAll(ctx); err != nil {
		return err
	}
	slices.SortStableFunc(s.lines, compareLines)
	for _, l := range slices.Backward(s.lines) {
		if l.What == diff.Unknown || r.wantsMachine(l.cause.Machine) && !l.cause.Time.Before(r.since) {
			r.log.Entries = append(r.log.Entries, l.Entry)
		}
	}
	for machine, n := range s.forgotten {
		if s.isBroad && r.wantsMachine(machine) {
			r.log.Forgotten[r.machines.Name(machine)] += n
		}
	}
	if i >= 0 {
		r.log.Oldest, r.until = r.Snapshots[i].Name, r.Snapshots[i].Number
	}
	return nil
}

// countUnlisted says which machines have made the changes that are too many for the log. If the log
// has no span at all, an error says so.
func (r *reader) countUnlisted(ctx context.Context, since uint64) error {
	counts, err := r.Edits.CountEdits(ctx, since, r.until, r.since)
	if err != nil {
		return err
	}
	r.log.Unlisted = map[string]int64{}
	for machine, n := range counts {
		if r.wantsMachine(machine) {
			r.log.Unlisted[r.machines.Name(machine)] += n
		}
	}
	if r.log.Oldest != "" {
		return nil
	}
	why, most := "too many files have changed", r.log.Unlisted
	names := slices.SortedFunc(maps.Keys(most), func(a, b string) int {
		return cmp.Or(cmp.Compare(most[b], most[a]), cmp.Compare(a, b))
	})
	for i, name := range names {
		if i == 0 {
			why += fmt.Sprintf(": in the whole volume, %q has made %s", name, units.Count(most[name], "change"))
		} else {
			why += fmt.Sprintf(", %q %d", name, most[name])
		}
	}
	return lcfs.Errorf("list changes", lcfs.Limit, "%s", why).WithRemedy("name a smaller directory")
}

func (r *reader) wantsMachine(id edits.MachineID) bool {
	return r.by == nil || slices.Contains(r.by, id)
}
