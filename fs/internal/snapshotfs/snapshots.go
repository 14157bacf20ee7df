package snapshotfs

import (
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"slices"
	"sync"
	"time"

	"lcfs/fs/internal/filedata"
	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/internal/when"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

const (
	maxOpen    = 8         // snapshots whose rows may take their whole share of the memory
	openBytes  = 256 << 10 // counted for each open snapshot, beside its rows
	weighEvery = 100 * time.Millisecond
	maxNodes   = 25_000   // cached inodes of each snapshot, roughly
	fullMemory = 32 << 20 // bytes that so many inodes take
	holdEvery  = 10 * time.Second
)

// Master is the part of the session that this package needs.
type Master interface {
	Get(context.Context, *wire.Get) (*wire.Rows, error)
	Snapshots(context.Context) (*wire.Snapshots, error)
}

// Config holds the dependencies of Snapshots.
type Config struct {
	Master Master
	Live   *metadata.DB // the present volume
	Volume lcfs.VolumeNumber
	Ring   *keys.Ring // the volume's present keys
	Root   lcfs.FID   // fid that the root directory must have
	Gaps   string     // directory in which the gaps outlive the process; "" = none
	Off    bool       // no snapshot can be opened; their list and the hidden name are still known
	Log    *slog.Logger
	// MemoryLimit is metadata.Config.MemoryLimit, shared by the open snapshots; 0 = the default.
	MemoryLimit int64
}

// ErrOff is the error of Find with Config.Off.
var ErrOff = lcfs.Errorf("find snapshot", lcfs.Unsupported, "the mount has --snapshots=off").
	WithRemedy("use a mount of the volume without that option")

// Snapshots finds and opens the snapshots of a volume. Snapshots is safe for concurrent use.
type Snapshots struct {
	cfg   Config
	cache listCache
	gaps  gaps
	later laterStates
	data  *filedata.Data

	mu        sync.Mutex
	open      []*Snapshot     // most recently used last
	weighedAt time.Time       // see closeUnused
	held      map[uint64]bool // the expired snapshots that the masters have heard of since heldAt
	heldAt    time.Time
}

// Snapshot is the read-only state of the volume at one moment. Its inodes have the same numbers as
// in the present. After the snapshot is deleted, reads of uncached rows fail with Kind Stale.
// Snapshot is safe for concurrent use.
type Snapshot struct {
	*ops.Reader
	Info
	files  ops.ExtentStore
	master Master
}

// New returns a Snapshots. Call Join before reading files.
func New(cfg Config) *Snapshots {
	return &Snapshots{cfg: cfg, cache: listCache{master: cfg.Master}, gaps: gaps{dir: cfg.Gaps, log: cfg.Log}}
}

// Join sets the Data through which files are read. That Data calls Extents to locate the bytes.
func (s *Snapshots) Join(d *filedata.Data) { s.data = d }

// Off returns Config.Off.
func (s *Snapshots) Off() bool { return s.cfg.Off }

// All lists the snapshots, oldest first, without the brief ones.
func (s *Snapshots) All(ctx context.Context) ([]Info, error) {
	list, err := s.cache.get(ctx, 0)
	if err != nil {
		return nil, err
	}
	return list.snapshots, nil
}

// History is All with the recent snapshots and those of clean-ups. A command that goes on with
// earlier work gives its beginning and its snapshot, to get the recent snapshots that have expired
// since. Both may be zero.
func (s *Snapshots) History(ctx context.Context, began time.Time, named string) ([]Info, error) {
	list, err := s.cache.get(ctx, 0)
	if err != nil {
		return nil, err
	}
	return list.historyAsOf(began, named), nil
}

// ListGone asks the masters anew, and returns those of some snapshots that cannot be read any more.
func (s *Snapshots) ListGone(ctx context.Context, used []Info) ([]Info, error) {
	list, err := s.cache.get(ctx, 0)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(slices.Clone(used), func(u Info) bool {
		return list.find(func(i *Info) bool { return i.Number == u.Number }) != nil
	}), nil
}

// Hidden reports whether name is the hidden name under which directories show their snapshots.
func (s *Snapshots) Hidden(ctx context.Context, name string) bool {
	list, err := s.cache.get(ctx, nameAge)
	return err == nil && name == list.dir && name != ""
}

// Dir asks the masters anew, and returns the name under which directories show their snapshots. ""
// means that they show none.
func (s *Snapshots) Dir(ctx context.Context) (string, error) {
	list, err := s.cache.get(ctx, 0)
	if err != nil {
		return "", err
	}
	return list.dir, nil
}

// timesJSON returns the value of Times.
func (s *Snapshots) timesJSON(ctx context.Context) ([]byte, error) {
	all, err := s.All(ctx)
	if err != nil {
		return nil, err
	}
	times := make(map[string]time.Time, len(all))
	for _, i := range all {
		times[i.Name] = i.Taken
	}
	return json.Marshal(times)
}

// formatHistory returns the value of HistoryAttr.
func (s *Snapshots) formatHistory(ctx context.Context) ([]byte, error) {
	all, err := s.History(ctx, time.Time{}, "")
	return when.FormatList(ListDates(all)), err
}

// Find returns the snapshot with this name. Kind NotFound: there is no such snapshot.
func (s *Snapshots) Find(ctx context.Context, name string) (*Snapshot, error) {
	if s.cfg.Off {
		return nil, ErrOff
	}
	is := func(i *Info) bool { return i.Name == name }
	list, err := s.cache.get(ctx, listAge)
	if err == nil && list.find(is) == nil { // it may have been taken a moment ago
		list, err = s.cache.get(ctx, 0)
	}
	if err != nil {
		return nil, err
	}
	if i := list.find(is); i != nil {
		s.holdIfExpired(ctx, list, i)
		return s.getOrOpen(i), nil
	}
	return nil, lcfs.Errorf("find snapshot", lcfs.NotFound, "no snapshot has this name")
}

// findBySlot returns the snapshot whose inode numbers have these upper bits. Kind Stale: it was
// deleted.
func (s *Snapshots) findBySlot(ctx context.Context, slot uint64) (*Snapshot, error) {
	return s.findMatching(ctx, func(i *Info) bool { return i.slot() == slot })
}

// FindByNumber returns the snapshot with this number. Kind Stale: it was deleted.
func (s *Snapshots) FindByNumber(ctx context.Context, number uint64) (*Snapshot, error) {
	return s.findMatching(ctx, func(i *Info) bool { return i.Number == number })
}

func (s *Snapshots) findMatching(ctx context.Context, is func(*Info) bool) (*Snapshot, error) {
	list, err := s.cache.get(ctx, listAge)
	if err != nil {
		return nil, err
	}
	if i := list.find(is); i != nil {
		s.holdIfExpired(ctx, list, i)
		return s.getOrOpen(i), nil
	}
	return nil, lcfs.Errorf("find snapshot", lcfs.Stale, "the snapshot has been deleted")
}

// holdIfExpired tells the masters now and then that an expired snapshot is in use, as they do not
// see the reads of cached rows.
func (s *Snapshots) holdIfExpired(ctx context.Context, list *snapshotList, i *Info) {
	if len(list.expired) == 0 || !i.Recent || i.Number > list.expired[len(list.expired)-1].Number {
		return
	}
	s.mu.Lock()
	if time.Since(s.heldAt) > holdEvery {
		s.held, s.heldAt = map[uint64]bool{}, time.Now()
	}
	wasHeld := s.held[i.Number]
	s.held[i.Number] = true
	s.mu.Unlock()
	if !wasHeld {
		_, _ = s.cfg.Master.Get(ctx, &wire.Get{Snapshot: i.Number}) // after a failure, the next round asks again
	}
}

// getOrOpen returns a snapshot with its cached rows, and marks it as most recently used.
func (s *Snapshots) getOrOpen(i *Info) *Snapshot {
	s.mu.Lock()
	defer s.mu.Unlock()
	for at, open := range slices.Backward(s.open) {
		// masters that were restored from a backup may use a number again
		if open.Number == i.Number && open.Taken.Equal(i.Taken) {
			copy(s.open[at:], s.open[at+1:])
			s.open[len(s.open)-1] = open
			if time.Since(s.weighedAt) > weighEvery {
				s.closeUnused()
			}
			return open
		}
	}
	made := s.newSnapshot(i)
	s.open = append(s.open, made)
	s.closeUnused()
	return made
}

// closeUnused keeps the last maxOpen snapshots, and further ones while all take half of the memory.
// An undo takes its files from many recent snapshots in turn, and few rows from each. mu is held.
func (s *Snapshots) closeUnused() {
	s.weighedAt = time.Now()
	const most = maxOpen * fullMemory
	room := min(cmp.Or(s.cfg.MemoryLimit, most), most) / 2
	for at, open := range slices.Backward(s.open) {
		room -= openBytes + open.Metadata().EstimateMemory()
		if room < 0 && len(s.open)-at > maxOpen {
			s.open = slices.Delete(s.open, 0, at+1)
			return
		}
	}
}

// newDB returns an empty cache for the rows of a snapshot or of the present. Its rows never expire.
func (s *Snapshots) newDB(number uint64) *metadata.DB {
	cfg := metadata.Config{Volume: s.cfg.Volume, Ring: s.cfg.Ring, Root: s.cfg.Root, Log: s.cfg.Log,
		MemoryLimit: s.cfg.MemoryLimit / maxOpen}
	source := rowSource{s.cfg.Live.GetWithoutLease, number}
	if number != present {
		cfg.Ring, source.get = s.cfg.Ring.PastAt(number), s.cfg.Master.Get
	}
	if cfg.MemoryLimit == 0 || cfg.MemoryLimit > fullMemory {
		cfg.MemoryLimit, cfg.MaxNodes = 0, maxNodes
	}
	n := metadata.New(cfg, source)
	n.Grant([]lcfs.Ino{lcfs.WholeVolume}, false, metadata.Terms{})
	return n
}

// newSnapshot returns a snapshot with an empty cache.
func (s *Snapshots) newSnapshot(i *Info) *Snapshot {
	n, slot := s.newDB(i.Number), i.slot()
	return &Snapshot{Info: *i, files: ops.ExtentStore{Names: n}, master: s.cfg.Master,
		Reader: ops.NewReader(n, s.data, func(ino lcfs.Ino) lcfs.Ino { return nodeOf(slot, ino) })}
}

// Metadata returns the snapshot's metadata.
func (s *Snapshot) Metadata() *metadata.DB { return s.files.Names }

// Extents returns the extents of a file that overlap r, and the file's size, for package filedata.
func (s *Snapshots) Extents(ctx context.Context, number lcfs.Ino, r lcfs.Range) ([]meta.Extent, int64, error) {
	slot, ino := splitNode(number)
	at, err := s.findBySlot(ctx, slot)
	if err != nil {
		return nil, 0, err
	}
	return at.files.Extents(ctx, ino, r)
}

// checkNamesKept returns an error of Kind AccessDenied if a snapshot lacks the names in a
// directory. It always asks the masters, because package metadata needs no answer for an empty
// directory.
func checkNamesKept(ctx context.Context, m Master, number uint64, dir lcfs.Ino) error {
	_, err := m.Get(ctx, &wire.Get{Snapshot: number, List: &wire.List{Ino: uint64(dir), Limit: 1}})
	return err
}

// CheckNames returns an error of Kind AccessDenied if a snapshot lacks the names in a directory. It
// opens no snapshot.
func (s *Snapshots) CheckNames(ctx context.Context, number uint64, dir lcfs.Ino) error {
	return checkNamesKept(ctx, s.cfg.Master, number, dir)
}

// checkDir returns an error of Kind AccessDenied if dir is the top of a project that the snapshot
// lacks, or lies in one. The root of a further volume is such a top, and is its own parent.
func (s *Snapshot) checkDir(ctx context.Context, dir lcfs.Ino) error {
	a, err := s.GetAttr(ctx, dir)
	if err != nil || a.Project() == 0 {
		return err
	}
	if above, err := s.GetAttr(ctx, a.Parent); err != nil || a.Parent != dir && above.Project() == a.Project() {
		return err
	}
	return checkNamesKept(ctx, s.master, s.Number, dir)
}

// listContaining returns the snapshots that contain a directory of the present, with its names.
func (s *Snapshots) listContaining(ctx context.Context, dir *ops.Attr) (have []Info, err error) {
	since, err := s.listSinceCreation(ctx, dir.Ino)
	if err != nil || dir.Project() == 0 {
		return since, err
	}
	for _, i := range since {
		switch err := checkNamesKept(ctx, s.cfg.Master, i.Number, dir.Ino); {
		case err == nil:
			have = append(have, i)
		case lcfs.KindOf(err) != lcfs.AccessDenied && lcfs.KindOf(err) != lcfs.Stale:
			return nil, err
		}
	}
	return have, nil
}

// listSinceCreation drops the snapshots in which a directory of the present does not exist yet. The
// directory has existed ever since its creation, so a binary search finds the first of the others.
func (s *Snapshots) listSinceCreation(ctx context.Context, dir lcfs.Ino) ([]Info, error) {
	all, err := s.History(ctx, time.Time{}, "")
	if err != nil {
		return nil, err
	}
	without, end := 0, len(all) // all[:without] lack the directory, and all[end:] have it
	for without < end {
		mid := (without + end) / 2
		switch _, err := s.newSnapshot(&all[mid]).GetAttr(ctx, dir); {
		case err == nil || lcfs.KindOf(err) == lcfs.AccessDenied:
			end = mid
		case lcfs.KindOf(err) == lcfs.Stale:
			without = mid + 1
		default:
			return nil, err
		}
	}
	return all[end:], nil
}
