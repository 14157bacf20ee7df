package capacity

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/master/internal/local"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const (
	images      = 5        // of the state on a master's disk; see the package comment
	snapshots   = 2        // of these images, which cannot give way
	fileGrowth  = 16 << 20 // bytes by which the state's file may be ahead of its rows
	weightRatio = 2        // of a volume's greatest weight to the room that is left
	// Room is scarce if a volume would be refused with so many times its weight less room, or with
	// mostWarning bytes less: that covers the commits which its mounts have confirmed already.
	warningRatio = 4
	mostWarning  = 64 << 20
	mostRewrite  = 1 << 30 // bytes of new pages that a deletion needs before it frees the old ones

	measureEvery = time.Second
	countEvery   = 2 * time.Second
	countShare   = 5 // counting takes at most one part in so many of the time
	answerLife   = time.Minute
)

// Guard decides which volumes may add metadata during one term. It is safe for concurrent
// use.
type Guard struct {
	term *term.Term
	self *local.Master

	scarce atomic.Pointer[[]lcfs.VolumeNumber] // see IsScarce

	mu      sync.Mutex
	answers map[lcfs.ServerID]answer
	disks   [2]disk  // the smallest one at the last two measurements
	stops   [2]int64 // the ceiling that a majority of the voters has, at the same times
	first   [2]int64 // the last two estimates of the first volume's bytes in the state
	kept    weights  // of the rows that only snapshots keep
	// the highest metadata since the running count began, and in the round before until it ends
	peak, formerPeak weights
}

type weights map[lcfs.VolumeNumber]int64

type answer struct {
	local.DiskUse
	at time.Time
}

// disk describes the room of one master. The zero value stands for an unknown disk.
type disk struct {
	master lcfs.ServerID
	size   int64 // bytes that the master uses or could use
	limit  int64 // bytes of the state at which all further volumes stop
	// bytes of the state at which the first volume stops, too
	ceiling int64
}

// New returns a Guard that knows the leader's own disk.
func New(t *term.Term, self *local.Master) *Guard {
	g := &Guard{term: t, self: self, answers: map[lcfs.ServerID]answer{}, peak: weights{}}
	g.measureDisks()
	g.weighVolumes(nil)
	g.first[1] = g.first[0]
	return g
}

// Start keeps the Guard's figures current until the term ends.
func (g *Guard) Start() {
	g.term.Go(func() {
		for g.term.Pause(measureEvery) {
			g.measureDisks()
		}
	})
	g.term.Go(func() {
		for pause := time.Duration(0); g.term.Pause(pause); {
			began := time.Now()
			g.weighVolumes(g.countKeptRows())
			g.judgeAll()
			pause = max(countEvery, (countShare-1)*time.Since(began))
		}
	})
}

// NoteAnswer records another master's description of its disk.
func (g *Guard) NoteAnswer(id lcfs.ServerID, r *wire.UnderstandsReply) {
	if r.DiskSize == 0 {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.answers[id] = answer{local.DiskUse{Free: int64(r.DiskFree), Own: int64(r.OwnBytes),
		StateFile: int64(r.StateFileBytes)}, time.Now()}
}

func (g *Guard) measureDisks() {
	own, known := g.self.MeasureDisk()
	segment, members := g.term.Node.SegmentSize(), g.term.Node.Members()
	var smallest disk
	var ceilings []int64
	add := func(d disk) {
		if ceilings = append(ceilings, d.ceiling); smallest.master == "" || d.limit < smallest.limit {
			smallest = d
		}
	}
	if known {
		add(describeDisk(g.self.ID, own, segment))
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	voters := 0
	for _, m := range members {
		if !m.Voter {
			continue
		}
		voters++
		if a, answered := g.answers[m.ID]; answered && m.ID != g.self.ID && time.Since(a.at) <= answerLife {
			add(describeDisk(m.ID, a.DiskUse, segment))
		}
	}
	g.disks, g.stops = [2]disk{smallest, g.disks[0]}, [2]int64{math.MaxInt64, g.stops[0]}
	if minority := (voters - 1) / 2; minority < len(ceilings) { // an unknown disk stops nothing
		slices.Sort(ceilings)
		g.stops[0] = ceilings[minority]
	}
}

func describeDisk(id lcfs.ServerID, u local.DiskUse, segment int64) disk {
	room := u.Free + u.Own - 2*segment
	capacity := min((room-fileGrowth)/(1+images), (room-u.StateFile)/images) // the state's file never shrinks
	// a small state needs only its own pages: the log's ballast has room for its snapshots
	capacity = max(capacity, min(u.Free+u.StateFile, segment/8))
	usable := room - min(fileGrowth, room/4)
	ceiling := min((usable-min(mostRewrite, usable/4))/(1+snapshots), (room-u.StateFile)/snapshots)
	return disk{master: id, size: u.Free + u.Own, limit: capacity - capacity/8, ceiling: max(ceiling, segment/8)}
}

// smallestDisk returns the better one of the last two measurements. The caller holds mu.
func (g *Guard) smallestDisk() disk {
	if g.disks[1].limit > g.disks[0].limit {
		return g.disks[1]
	}
	return g.disks[0]
}

// roomLeft returns the bytes that further volumes may yet add to a state of this size. The first
// volume counts half, because the rows of ordinary files shrink in an image. A further volume may
// have rows that do not. The caller holds mu.
func (g *Guard) roomLeft(stored int64) int64 {
	d := g.smallestDisk()
	return min(d.limit+min(g.first[0], g.first[1], stored)/2, d.ceiling-d.ceiling/8) - stored
}

// countKeptRows returns the bytes that snapshots keep of each further volume. It reads nothing
// while the room is ample.
func (g *Guard) countKeptRows() weights {
	stored, _ := g.term.State.Size()
	present := weights{}
	for _, v := range g.listVolumes() {
		present[v.number] = v.Metadata
	}
	g.mu.Lock()
	g.peak, g.formerPeak = present, g.peak
	ample := stored < g.smallestDisk().limit/4
	g.mu.Unlock()
	kept := weights{}
	for from, more := []byte(nil), !ample; more && !g.term.Over(); more = from != nil {
		g.term.View(func(v *state.View) { from = v.AddKeptMetadata(kept, from, term.PageSize) })
	}
	return kept
}

// weighVolumes puts a count of the snapshots' rows into effect.
func (g *Guard) weighVolumes(kept weights) {
	stored, unsaved := g.term.State.Size()
	first := stored + unsaved // too much just after a deletion
	for _, v := range g.listVolumes() {
		first -= v.Metadata + kept[v.number]
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.kept, g.formerPeak, g.first = kept, nil, [2]int64{max(first, 0), g.first[0]}
}

// Ceiling returns the size of the state at which the first volume stops.
func (g *Guard) Ceiling() int64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return max(g.stops[0], g.stops[1])
}

// IsCrowded reports whether the state has grown so far that a further volume may soon be refused,
// or that it takes half of the ceiling.
func (g *Guard) IsCrowded() bool {
	stored, _ := g.term.State.Size()
	if stored > g.Ceiling()/2 {
		return true
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	d := g.smallestDisk()
	hasFurther := len(g.peak) > 0
	return hasFurther && d.master != "" && g.roomLeft(stored) < d.limit*5/8
}

// Judge reports whether a volume must add no metadata, and whether that may soon be so. underWay is
// the size of the caller's commands that are not applied yet.
func (g *Guard) Judge(n lcfs.VolumeNumber, underWay int64) (refused, scarce bool) {
	if n == lcfs.FirstVolume {
		stored, unsaved := g.term.State.Size()
		left := g.Ceiling() - stored - unsaved - underWay
		return left < 0, left < min(mostWarning, warningRatio*(stored+unsaved))
	}
	var own state.Project
	g.term.View(func(v *state.View) {
		row, _ := v.Volume(n)
		own, _ = v.Project(row.Project)
	})
	stored, unsaved := g.term.State.Size()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.peak[n] = max(g.peak[n], own.Metadata)
	weight := max(g.peak[n], g.formerPeak[n]) + g.kept[n] + underWay
	// Unsaved rows may replace stored ones, so those of a heavy volume must not stop a light one.
	left, known := g.roomLeft(stored)-min(unsaved+underWay, weight), g.smallestDisk().master != ""
	warning := min(mostWarning, warningRatio*weight)
	return known && weight > weightRatio*left, known && weight > weightRatio*(left-warning)
}

func (g *Guard) judgeAll() {
	all := []lcfs.VolumeNumber{lcfs.FirstVolume}
	for _, v := range g.listVolumes() {
		all = append(all, v.number)
	}
	all = slices.DeleteFunc(all, func(n lcfs.VolumeNumber) bool {
		_, scarce := g.Judge(n, 0)
		return !scarce
	})
	g.scarce.Store(&all)
}

// IsScarce returns Judge's second result as it was some seconds ago. It takes no lock, so the
// answer to a keep-alive never waits for the state.
func (g *Guard) IsScarce(n lcfs.VolumeNumber) bool {
	all := g.scarce.Load()
	return all != nil && slices.Contains(*all, n)
}

// IsAnyScarce reports whether IsScarce holds for any volume.
func (g *Guard) IsAnyScarce() bool {
	all := g.scarce.Load()
	return all != nil && len(*all) > 0
}

// Volume describes the metadata of a further volume, in bytes.
type Volume struct {
	Name      string
	Metadata  int64
	Kept      int64 // only by snapshots
	Allowance int64 // 0 without a quota
	Refused   bool  // or it will be after a little growth

	number    lcfs.VolumeNumber
	destroyed bool
}

func (g *Guard) listVolumes() (all []Volume) {
	var rows []state.Volume
	g.term.View(func(v *state.View) { rows = v.Volumes() })
	for page := range slices.Chunk(rows, term.PageSize) {
		g.term.View(func(v *state.View) {
			for _, row := range page {
				own, _ := v.Project(row.Project)
				all = append(all, Volume{Name: row.Name, Metadata: own.Metadata, Allowance: v.Allowance(&own),
					number: row.Number, destroyed: row.Destroyed})
			}
		})
	}
	return all
}

// Outlook describes the room of the voter that has the least.
type Outlook struct {
	Master  lcfs.ServerID // "" if no disk is known
	Disk    int64         // bytes that the master uses or could use
	Short   bool          // further volumes have less than half of their room left
	Volumes []Volume      // the heaviest first, without destroyed ones
}

// Outlook returns the facts for the status.
func (g *Guard) Outlook() Outlook {
	stored, _ := g.term.State.Size()
	g.mu.Lock()
	d, left, kept := g.smallestDisk(), g.roomLeft(stored), maps.Clone(g.kept)
	g.mu.Unlock()
	o := Outlook{Master: d.master, Disk: d.size, Short: left < d.limit/2,
		Volumes: slices.DeleteFunc(g.listVolumes(), func(v Volume) bool { return v.destroyed })}
	for i := range o.Volumes {
		v := &o.Volumes[i]
		v.Kept = kept[v.number]
		v.Refused, _ = g.Judge(v.number, (v.Metadata+v.Kept)/8) // its unsaved rows stop a volume a little early
		o.Short = o.Short || v.Refused
	}
	slices.SortStableFunc(o.Volumes, func(a, b Volume) int { return cmp.Compare(b.Metadata+b.Kept, a.Metadata+a.Kept) })
	return o
}
