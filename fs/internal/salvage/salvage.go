package salvage

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"lcfs/fs/internal/filedata"
	"lcfs/fs/internal/losses"
	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/unsent"
	"lcfs/pkg/fault"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

const (
	gatherDelay = time.Second      // delay, so that changes lost together are saved together
	maxPause    = 20 * time.Second // between two tries
	// tries to save an incident: about ten minutes, not counting time without masters or room
	maxTries = 30

	maxRoomPause = 5 * time.Minute // between two tries of an incident that waits for room
	maxWaiting   = 100_000         // inodes; once so many wait for room, further incidents have maxTries

	saving   = "keep what was undone"
	makeRoom = "remove files outside lost+found, raise the quota or add disks"
)

// Config configures a Salvager.
type Config struct {
	Host     string
	UID, GID uint32 // the user who runs the mount, or metadata.OwnerOfDir
	Losses   *losses.Log
	Told     func(changes int) // called with the number of changes after they are saved
	GaveUp   func()            // called after changes are lost for good
	Unsent   *unsent.Dir       // nil = none
	Discard  bool              // save nothing: the program has its data until a sync succeeds
	Log      *slog.Logger
	Fault    *fault.Set // point: unsent.saved
}

// Salvager saves lost changes in lost+found. It is safe for concurrent use.
type Salvager struct {
	cfg   Config
	db    *metadata.DB
	data  *filedata.Data
	wake  chan struct{}
	turn  chan struct{} // held by the running Save
	hurry chan struct{} // ends a pause of SaveUnsent

	mu sync.Mutex
	// lost bytes of files whose names are not known yet, oldest first; guarded by mu
	files     map[lcfs.Ino][]*filedata.Lost
	incidents []*incident // guarded by mu
	loading   *loadTry    // nil while SaveUnsent does not run; guarded by mu
}

// incident holds the changes that were lost at one moment.
type incident struct {
	*metadata.LostChanges
	lost  map[lcfs.Ino][]*filedata.Lost // the bytes
	at    time.Time                     // by the masters' clock
	tries int
	plan  *plan // nil: not compared with the volume yet
	// inodes that are saved, and whose bytes are freed; guarded by Salvager.mu
	saved    map[lcfs.Ino]bool
	fromDisk bool // the bytes are not those of package filedata

	waitsSince time.Time // for room; zero: it has never lacked room
	nextTry    time.Time // of Run, while it waits
}

var _ metadata.LossHandler = (*Salvager)(nil)

// New returns a Salvager. The metadata cache and the file data need it for their configuration, so
// it gets them later, through Connect.
func New(cfg Config) *Salvager {
	return &Salvager{cfg: cfg, wake: make(chan struct{}, 1), turn: make(chan struct{}, 1),
		hurry: make(chan struct{}, 1), files: map[lcfs.Ino][]*filedata.Lost{}}
}

// Connect connects the Salvager to the other parts of the mount. Call it before they run.
func (k *Salvager) Connect(n *metadata.DB, d *filedata.Data) { k.db, k.data = n, d }

// AddLostBytes receives the lost bytes of a file; see filedata.Config.Keep.
func (k *Salvager) AddLostBytes(l *filedata.Lost) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.files[l.Ino] = append(k.files[l.Ino], l)
	wait.Wake(k.wake)
}

// AddUnmadeFiles has package filedata hand over the bytes of new files that the masters never
// accepted.
func (k *Salvager) AddUnmadeFiles(inos []lcfs.Ino) { k.data.SalvageUnmade(inos) }

// LostFiles returns the files whose lost bytes are to be saved and whose names are not known yet.
func (k *Salvager) LostFiles() (now []lcfs.Ino) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for ino, lost := range k.files {
		if keep, _ := k.decideKeepOrDrop(ino, lost); keep {
			now = append(now, ino)
		}
	}
	return now
}

// decideKeepOrDrop decides whether to keep or drop the lost bytes of a file. Bytes that found no
// space are dropped if a program got the error: that program knows best what to do, and the bytes
// would use up the remaining space. Both results are false while a program that has the file open
// may still get the error.
func (k *Salvager) decideKeepOrDrop(ino lcfs.Ino, lost []*filedata.Lost) (keep, drop bool) {
	if slices.ContainsFunc(lost, func(l *filedata.Lost) bool { return !l.Full }) {
		return true, false
	}
	heard, open := k.cfg.Losses.ReportState(ino)
	return !heard && !open, heard
}

// dropUnwantedBytes drops the lost bytes that are not to be saved, and reports whether any file is
// undecided.
func (k *Salvager) dropUnwantedBytes() (later bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for ino, lost := range k.files {
		keep, drop := k.decideKeepOrDrop(ino, lost)
		if later = later || !keep && !drop; drop {
			for _, l := range lost {
				k.data.DropLost(l)
			}
			delete(k.files, ino)
		}
	}
	return later
}

// AddLostChanges queues lost changes for Run to save.
func (k *Salvager) AddLostChanges(u *metadata.LostChanges) {
	if len(u.Inodes) == 0 {
		return
	}
	w := &incident{LostChanges: u, lost: map[lcfs.Ino][]*filedata.Lost{}, saved: map[lcfs.Ino]bool{},
		at: time.Unix(0, k.db.Now()).UTC()}
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, s := range u.Inodes {
		if l := k.files[s.Rec.Ino]; l != nil {
			w.lost[s.Rec.Ino] = l
			delete(k.files, s.Rec.Ino)
		}
	}
	k.incidents = append(k.incidents, w)
	wait.Wake(k.wake)
}

// HasLostChanges reports whether lost changes or bytes are still only in memory.
func (k *Salvager) HasLostChanges() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.incidents)+len(k.files) > 0
}

// Run saves lost changes until ctx ends.
func (k *Salvager) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-k.wake:
		}
		for tries := 0; ; tries++ {
			if wait.Sleep(ctx, gatherDelay) != nil {
				return nil
			}
			if k.saveIncidents(ctx, true) == nil && !k.dropUnwantedBytes() {
				break
			}
			select { // a new incident must not wait: its old bytes may be erased soon
			case <-k.wake:
				tries = -1
			case <-time.After(min(gatherDelay<<min(tries, 10), maxPause) - gatherDelay):
			case <-ctx.Done():
				return nil
			}
		}
	}
}

// Save saves all changes lost so far. An error means that some of them are still only in memory.
func (k *Salvager) Save(ctx context.Context) error {
	err := k.saveIncidents(ctx, false)
	if filedata.LacksRoom(err) {
		return lcfs.Errorf(saving, lcfs.KindOf(err), "undone changes wait in the mount's memory for room in lost+found").
			WithRemedy(makeRoom)
	}
	return err
}

// saveIncidents tries each incident once. With onlyDue, it heeds incident.nextTry, and gives
// incidents up; other callers must be able to report them.
func (k *Salvager) saveIncidents(ctx context.Context, onlyDue bool) error {
	select {
	case k.turn <- struct{}{}:
	case <-ctx.Done():
		return lcfs.E(saving, lcfs.Interrupted, ctx.Err())
	}
	defer func() { <-k.turn }()
	k.dropUnwantedBytes()
	if len(k.LostFiles()) > 0 && !k.db.Describe() {
		return lcfs.Errorf(saving, lcfs.Busy, "more is about to be undone")
	}
	k.mu.Lock()
	incidents := slices.Clone(k.incidents)
	k.mu.Unlock()
	var failed error
	waiting := 0 // inodes of the incidents that stay
	for _, w := range incidents {
		var err error
		if ctx.Err() != nil {
			err = lcfs.E(saving, lcfs.Interrupted, ctx.Err())
		} else if onlyDue && time.Now().Before(w.nextTry) {
			err = lcfs.Busy
		} else if err = k.saveIncident(ctx, w); err == nil {
			k.endIncident(w)
			continue
		} else if filedata.LacksRoom(err) && waiting < maxWaiting {
			k.postponeIncident(w, err)
		} else if w.tries++; onlyDue && w.tries >= maxTries {
			k.giveUpIncident(ctx, w, err)
			continue
		}
		waiting, failed = waiting+len(w.Inodes), cmp.Or(failed, err)
	}
	return failed
}

// giveUpIncident leaves an incident to SaveUnsent and to later mounts, or else reports its loss.
func (k *Salvager) giveUpIncident(ctx context.Context, w *incident, why error) {
	defer k.endIncident(w)
	k.mu.Lock()
	in := w.copyUnsaved()
	k.mu.Unlock()
	if k.cfg.Unsent != nil && unsent.AwaitDisk(func() error {
		file, err := k.cfg.Unsent.Write(context.WithoutCancel(ctx), []unsent.Incident{in})
		if err == nil {
			k.reportProblem(file.Path, why, "the mount tries again")
			file.Release()
		}
		return err
	}) == nil {
		return
	}
	k.cfg.Log.Error("what was undone could not be kept and is lost", "err", why, "files", NamePaths(k.listPaths(in)))
	if k.cfg.GaveUp != nil {
		k.cfg.GaveUp()
	}
}

// postponeIncident lets an incident wait for room. The pauses grow with the wait, because each try
// may send all bytes to the chunkservers in vain.
func (k *Salvager) postponeIncident(w *incident, why error) {
	now := time.Now()
	if w.waitsSince.IsZero() {
		w.waitsSince = now
		k.cfg.Log.Warn("undone changes wait in memory for room in lost+found; "+makeRoom,
			"err", why, "inodes", len(w.Inodes))
	}
	w.nextTry = now.Add(w.pauseForRoom())
}

func (w *incident) pauseForRoom() time.Duration { return min(time.Since(w.waitsSince)/4, maxRoomPause) }

// Finish is like Save, but tries a few times. A mount calls it when it ends.
func (k *Salvager) Finish(ctx context.Context) (err error) {
	for tries := range 3 {
		if err = k.saveIncidents(ctx, false); err == nil || wait.Sleep(ctx, gatherDelay<<tries) != nil {
			break
		}
	}
	if filedata.LacksRoom(err) {
		return lcfs.Errorf(saving, lcfs.KindOf(err), "lost+found has no room for undone changes")
	}
	return err
}

// endIncident forgets an incident, and frees its bytes.
func (k *Salvager) endIncident(w *incident) {
	k.releaseDrafts(w.plan.listInodes())
	k.mu.Lock()
	defer k.mu.Unlock()
	k.incidents = slices.DeleteFunc(k.incidents, func(other *incident) bool { return other == w })
	for _, list := range w.lost {
		for _, l := range list {
			k.data.DropLost(l)
		}
	}
}

// freeSavedInode frees the bytes of an inode that is saved.
func (k *Salvager) freeSavedInode(w *incident, r *inode) {
	if w.fromDisk {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	w.saved[r.Rec.Ino] = true
	for _, l := range r.lost {
		k.data.DropLost(l)
	}
}

// saveIncident saves one incident. It may be called again after an error.
func (k *Salvager) saveIncident(ctx context.Context, w *incident) error {
	if k.cfg.Discard {
		return nil
	}
	if w.plan == nil {
		p, err := k.makePlan(ctx, w)
		if err != nil {
			return err
		}
		w.plan = p
	}
	if len(w.plan.inodes)+len(w.plan.lines) > 0 {
		err := k.carryOutPlan(ctx, w)
		if w.plan.dir == "" {
			w.plan = nil // plan again: people may have tidied up before the next try
			return err
		}
		if err != nil {
			return err
		}
		if err := k.checkDirExists(ctx, w); err != nil {
			return err
		}
		k.cfg.Log.Warn("changes that programs had made were undone; what they were is kept in the volume", "dir",
			w.plan.dir,
			"files", len(w.plan.inodes), "others", len(w.plan.lines))
		if k.cfg.Told != nil {
			k.cfg.Told(len(w.plan.inodes) + len(w.plan.lines))
		}
	}
	return nil
}
