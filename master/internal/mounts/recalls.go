package mounts

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/sessions"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const (
	recallWindow = 10 * time.Second // in which recalls count
	maxRecalls   = 4096             // in the log; at a higher rate, the window shrinks
	lateAfter    = 2 * time.Second  // no hold lasts so long
	listedDirs   = 32
	listedRivals = 4
)

// recall is one lease that a request has recalled.
type recall struct {
	sessions.Conflict
	at     time.Time
	isLate bool // never in the log
	// HOST:PATH, so that successive sessions there count as one mount; "" without a stream
	askerPlace, holderPlace string
}

// recallLog is a ring of the latest recalls. Mounts.mu guards it.
type recallLog struct {
	entries []recall
	oldest  int
}

func (l *recallLog) add(r recall) {
	if len(l.entries) < maxRecalls {
		l.entries = append(l.entries, r)
		return
	}
	l.entries[l.oldest] = r
	l.oldest = (l.oldest + 1) % maxRecalls
}

// listRecent returns the recalls in the window, and the window's length.
func (l *recallLog) listRecent(now time.Time) (recent []recall, window time.Duration) {
	for _, r := range l.entries {
		if now.Sub(r.at) < recallWindow {
			recent = append(recent, r)
		}
	}
	if len(recent) == maxRecalls {
		return recent, max(now.Sub(l.entries[l.oldest].at), time.Millisecond)
	}
	return recent, recallWindow
}

// noteRecall counts a recall. The caller holds all.mu.
func (all *Mounts) noteRecall(c sessions.Conflict) {
	r := recall{Conflict: c, at: time.Now()}
	if t := all.byID[c.Asker]; t != nil {
		r.askerPlace = t.place
		all.tallies.findOrAdd(c.Asker).RecallsCaused++
	}
	if t := all.byID[c.Holder]; t != nil {
		r.holderPlace = t.place
		all.tallies.findOrAdd(c.Holder).RecallsSuffered++
	}
	all.recent.add(r)
}

// rivalry sums the recent recalls of a volume. Each one counts for both of its mounts.
type rivalry struct {
	window   time.Duration
	inDir    map[lcfs.Ino]recallCounts
	against  map[string]recallCounts // for each mount: its recalls with each other one
	late     map[string]bool         // the mounts that are late in returning a lease
	lateDirs map[lcfs.Ino]bool
}

type recallCounts map[string]int

// sumRecalls sums the recalls in the window. A lease that is late counts once more.
func (all *Mounts) sumRecalls() *rivalry {
	now := time.Now()
	all.mu.Lock()
	recalls, window := all.recent.listRecent(now)
	for _, c := range all.table.ListConflictsSince(now.Add(-lateAfter)) {
		recalls = append(recalls, recall{Conflict: c, isLate: true})
	}
	all.mu.Unlock()
	sum := &rivalry{window: window, inDir: map[lcfs.Ino]recallCounts{}, against: map[string]recallCounts{},
		late: map[string]bool{}, lateDirs: map[lcfs.Ino]bool{}}
	for _, r := range recalls {
		if r.askerPlace == "" {
			r.askerPlace = all.findPlace(r.Asker)
		}
		if r.holderPlace == "" {
			r.holderPlace = all.findPlace(r.Holder)
		}
		if r.askerPlace == "" || r.holderPlace == "" {
			continue // the session has ended
		}
		if r.isLate {
			sum.late[r.holderPlace], sum.lateDirs[r.Dir] = true, true
		}
		countRecall(sum.against, r.askerPlace, r.holderPlace)
		countRecall(sum.against, r.holderPlace, r.askerPlace)
		if r.Dir != lcfs.WholeVolume {
			countRecall(sum.inDir, r.Dir, r.askerPlace)
			countRecall(sum.inDir, r.Dir, r.holderPlace)
		}
	}
	return sum
}

func countRecall[K comparable](table map[K]recallCounts, key K, mount string) {
	if table[key] == nil {
		table[key] = recallCounts{}
	}
	table[key][mount]++
}

// findPlace returns HOST:PATH of a session, or "" if the session has ended.
func (all *Mounts) findPlace(sid lcfs.SessionID) (place string) {
	all.view(func(v *state.View) {
		if s, ok := v.Session(sid); ok {
			place = s.Place()
		}
	})
	return place
}

// listRivalsOf returns the mounts that have most recalls with one mount.
func (sum *rivalry) listRivalsOf(mount string) []status.Rival { return sum.rank(sum.against[mount]) }

// rank returns the mounts with the highest counts.
func (sum *rivalry) rank(counts recallCounts) (first []status.Rival) {
	mounts := slices.SortedFunc(maps.Keys(counts), func(a, b string) int {
		return cmp.Or(cmp.Compare(counts[b], counts[a]), cmp.Compare(a, b))
	})
	for _, at := range mounts[:min(len(mounts), listedRivals)] {
		first = append(first, status.Rival{Place: at, Recalls: float64(counts[at]) / sum.window.Seconds(),
			IsLate: sum.late[at]})
	}
	return first
}

// listRecalls answers ListRecalls.
func (t *mountStream) listRecalls() *wire.Recalls {
	sum := t.all.sumRecalls()
	var own, others []*wire.ContestedDir
	for ino, counts := range sum.inDir {
		dir := &wire.ContestedDir{Ino: uint64(ino), Count: uint32(len(counts)), Own: counts[t.place] > 0}
		twice := 0
		for _, n := range counts {
			twice += n
		}
		dir.PerSecond = float64(twice/2) / sum.window.Seconds()
		switch {
		case twice/2 == 1 && !sum.lateDirs[ino]: // the directory has merely changed hands
		case dir.Own:
			own = append(own, dir)
		default:
			others = append(others, dir)
		}
	}
	byRate := func(a, b *wire.ContestedDir) int {
		return cmp.Or(cmp.Compare(b.PerSecond, a.PerSecond), cmp.Compare(a.Ino, b.Ino))
	}
	slices.SortFunc(own, byRate)
	slices.SortFunc(others, byRate)
	dirs := append(own, others...)
	dirs = dirs[:min(len(dirs), listedDirs)]
	for _, dir := range dirs {
		counts := sum.inDir[lcfs.Ino(dir.Ino)]
		delete(counts, t.place)
		dir.Mounts = rivalsToWire(sum.rank(counts))
	}
	return &wire.Recalls{Dirs: dirs, Rivals: rivalsToWire(sum.listRivalsOf(t.place))}
}

func rivalsToWire(rivals []status.Rival) (out []*wire.Rival) {
	for _, r := range rivals {
		out = append(out, &wire.Rival{Place: r.Place, PerSecond: r.Recalls, Late: r.IsLate})
	}
	return out
}
