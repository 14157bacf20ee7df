package state

import (
	"slices"
	"strings"
	"unicode/utf8"

	"lcfs/pkg/lcfs"
)

const (
	// MaxSnapshots is the greatest number of snapshots that include the first volume.
	MaxSnapshots = 500
	// MaxFurtherSnapshots is the greatest number of all other snapshots.
	MaxFurtherSnapshots = 1000
	// MaxRecent and MaxCleanUps are the places of these two kinds, beside those above.
	MaxRecent   = 150
	MaxCleanUps = 1250
	// SnapshotSlots is the number of snapshots that a mount can tell apart. No two existing
	// snapshots have the same Number modulo SnapshotSlots.
	SnapshotSlots = 65533

	freeStep = 1000 // rows that one FreeSnapshot frees

	// Each incarnation has its own range of this many snapshot numbers, because mounts may remember
	// snapshots that are newer than the restored backup. The next range begins half way round the
	// slots.
	numbers = 1 << 31
)

// Snapshot is the row of a snapshot: the read-only state of some volumes at one moment.
type Snapshot struct {
	Number    uint64 // rises with each snapshot
	Name      string
	Taken     int64
	Scheduled bool  // the schedule took it and will drop it
	Recent    bool  // it is one of the last minutes with changes
	CleanUp   bool  // a clean-up took it, and it expires
	Going     bool  // it is dropped, and its rows are being freed
	Bytes     int64 // bytes in chunks that it keeps and no older snapshot does
	Scope     Scope
	aliases   []alias
}

// TemporaryPrefix begins the names of temporary snapshots. No release lets a person give such a
// name.
const TemporaryPrefix = "-"

// IsTemporary reports whether the snapshot belongs to a session; see package snapshots. Applying a
// command must not depend on that, because older masters do not know it.
func (s *Snapshot) IsTemporary() bool { return strings.HasPrefix(s.Name, TemporaryPrefix) }

// IsManual reports whether a person took the snapshot, so that only a person may drop it.
func (s *Snapshot) IsManual() bool { return !s.MayYield() && !s.CleanUp }

// MayYield reports whether the snapshot is of a kind that the leader drops if disks run full.
func (s *Snapshot) MayYield() bool { return s.Scheduled || s.Recent || s.IsTemporary() }

// A pool has the places for some kinds of snapshots, so that no other kind can use them up.
type pool struct {
	name   string
	places int
}

func (s *Snapshot) pool() pool {
	switch {
	case s.Recent:
		return pool{"recent", MaxRecent}
	case s.CleanUp:
		return pool{"clean-up", MaxCleanUps}
	case s.Scope.IsFurther():
		return pool{"further", MaxFurtherSnapshots}
	}
	return pool{"first", MaxSnapshots}
}

// Predates reports whether an earlier incarnation took the snapshot, as one before a restore.
func (s *Snapshot) Predates(incarnation uint16) bool { return s.Number < uint64(incarnation)*numbers }

func (s *Snapshot) fields(c *codec) {
	u64Field(c, &s.Number)
	stringField(c, &s.Name)
	u64Field(c, &s.Taken)
	takerField(c, s)
	c.boolField(&s.Going)
	u64Field(c, &s.Bytes)
	scopeOrAliasesField(c, s)
}

// takerField writes or reads the byte that says what has taken a snapshot: 0 for a request, or else
// the place of its flag.
func takerField(c *codec, s *Snapshot) {
	flags := []*bool{&s.Scheduled, &s.Recent, &s.CleanUp}
	taker := uint8(1 + slices.IndexFunc(flags, func(flag *bool) bool { return *flag }))
	u8Field(c, &taker)
	switch {
	case !c.reading || taker == 0:
	case int(taker) > len(flags):
		c.in.Fail()
	default:
		*flags[taker-1] = true
	}
}

// Schedule says for how many hours, days and weeks the leader keeps a scheduled snapshot each. If
// all three are 0, the leader takes none.
type Schedule struct {
	Hourly, Daily, Weekly uint32
	Dir                   string // name of the directory that shows the snapshots in every directory
}

var (
	// DefaultSchedule is the schedule of a new cluster. It always reaches back 28 days.
	DefaultSchedule = Schedule{Hourly: 24, Daily: 7, Weekly: 6, Dir: ".snapshots"}
	// releasedSchedule is that of a cluster from before WithRecent, until SetSchedule replaces it.
	releasedSchedule = Schedule{Hourly: 24, Daily: 7, Weekly: 4, Dir: ".snapshots"}
)

// IsOff reports whether the schedule takes and drops no snapshot.
func (s Schedule) IsOff() bool { return s.Hourly == 0 && s.Daily == 0 && s.Weekly == 0 }

func (s *Schedule) fields(c *codec) {
	u32Field(c, &s.Hourly)
	u32Field(c, &s.Daily)
	u32Field(c, &s.Weekly)
	stringField(c, &s.Dir)
}

func (r *reader) schedule() Schedule {
	if s, ok := readRow(r, tableKey(tSchedule), parseRecord[Schedule]); ok {
		return s
	}
	if r.clusterVersion() < WithSnapshots {
		return DefaultSchedule
	}
	return releasedSchedule
}

// snapshots returns all snapshots, oldest first, including dropped ones.
func (r *reader) snapshots() []Snapshot {
	return readAllRows(r, tableKey(tSnapshot), parseRecord[Snapshot])
}

func (r *reader) snapshot(n uint64) (Snapshot, bool) {
	return readRow(r, idKey(tSnapshot, n), parseRecord[Snapshot])
}

// takeSnapshot completes and stores k, which has its name, its kind and its scope.
func (t *tx) takeSnapshot(k Snapshot) *Result {
	if !isValidSnapshotName(k.Name) {
		return refuseCommand(lcfs.Invalid, "not a name for a snapshot")
	}
	if !t.hasVolume(k.Scope.volume) {
		return refuseCommand(lcfs.NotFound, noVolume)
	}
	room := k.pool().places
	there, slots, named := t.snapshots(), map[uint64]bool{}, false
	for _, s := range there {
		if s.pool() == k.pool() {
			room--
		}
		if s.nameIn(k.Scope.volume) == k.Name && !s.Going {
			named = named || s.Scope.volume == k.Scope.volume || t.showsSnapshot(&s, k.Scope.volume)
		}
		slots[s.Number%SnapshotSlots] = true
	}
	if room <= 0 {
		return refuseCommand(lcfs.Limit, "there are as many snapshots as there can be")
	}
	if named {
		return refuseCommand(lcfs.Exist, "there is a snapshot of this name")
	}
	totals := &t.m.totals
	cluster, _ := t.cluster()
	totals.Snapshots = max(totals.Snapshots, uint64(cluster.Incarnation)*numbers)
	for totals.Snapshots++; slots[totals.Snapshots%SnapshotSlots]; totals.Snapshots++ {
	}
	totals.format, totals.Latest = max(totals.format, snapshotFormat), totals.Snapshots
	k.Number, k.Taken = totals.Latest, t.now
	if k.Scope == AllVolumes {
		k.aliases = chooseAliases(k.Name, there)
	}
	t.putSnapshot(&k)
	t.omitProjects(totals.Latest, k.Scope)
	if totals.touches && k.IsTemporary() {
		t.countHiddenGaps(k.Number)
	}
	return &Result{}
}

// HasChangedSince reports whether a file has changed since a snapshot, outside the projects that
// the snapshot lacks.
func (v *View) HasChangedSince(snapshot uint64) bool {
	key, _ := v.r.firstRowFrom(tableKey(tOldRow), idKey(tOldRow, snapshot))
	return key != nil
}

// isValidSnapshotName reports whether name is a valid file name.
func isValidSnapshotName(name string) bool {
	return name != "" && len(name) <= lcfs.MaxName && name != "." && name != ".." && utf8.ValidString(name) &&
		!strings.ContainsAny(name, "/\x00")
}

func (t *tx) putSnapshot(s *Snapshot) { t.putRecord(idKey(tSnapshot, s.Number), s) }

func (t *tx) dropSnapshot(k *DropSnapshot) *Result {
	s, ok := t.snapshot(k.Number)
	if !ok || s.Going {
		return &Result{}
	}
	s.Going = true
	t.putSnapshot(&s)
	if t.m.totals.Latest == s.Number {
		t.m.totals.Latest = 0
		for _, s := range t.snapshots() {
			if !s.Going {
				t.m.totals.Latest = s.Number
			}
		}
	}
	if t.m.totals.touches && !s.IsTemporary() {
		t.countHiddenGaps(s.Number)
	}
	return &Result{}
}

func (t *tx) freeSnapshot(k *FreeSnapshot) *Result {
	s, ok := t.snapshot(k.Number)
	if !ok {
		return &Result{}
	}
	if !s.Going {
		return refuseCommand(lcfs.Invalid, "the snapshot has not been dropped")
	}
	t.freeing = s.Number
	if t.freeOldRows(s.Number, t.step) || t.freeEdits(s.Number, t.step) {
		return &Result{More: true}
	}
	t.delAll(t.keysWithPrefix(idKey(tOmission, s.Number), lcfs.MaxProjects))
	t.del(idKey(tSnapshot, s.Number))
	t.passBytesOn(s)
	return &Result{}
}
