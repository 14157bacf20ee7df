package salvage

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"lcfs/fs/internal/filedata"
	"lcfs/fs/internal/losses"
	"lcfs/fs/internal/metadata"
	"lcfs/pkg/lcfs"
)

const (
	gather   = time.Second      // what is undone together should be kept together
	maxPause = 20 * time.Second // between two tries
	// to keep something: ten minutes, not counting those without masters
	maxTries = 30
)

// Config of a Keeper.
type Config struct {
	Host     string
	UID, GID uint32 // who runs the mount
	Losses   *losses.Log
	Told     func(changes int) // called when that many have been kept
	Log      *slog.Logger
}

// Keeper is safe for concurrent use.
type Salvager struct {
	cfg   Config
	names *metadata.DB
	data  *filedata.Data
	wake  chan struct{}
	turn  chan struct{} // has room for who saves

	mu sync.Mutex
	// of which the names are not known yet, the latest last; guarded by mu
	files     map[lcfs.Ino][]*filedata.Lost
	incidents []*incident // guarded by mu
}

// incident is what was undone at one moment.
type incident struct {
	*metadata.Undone
	lost  map[lcfs.Ino][]*filedata.Lost
	at    time.Time // by the masters' clock
	tries int
	plan  *plan // nil: nobody has looked yet
}

var _ metadata.UndoneHandler = (*Salvager)(nil)

// New returns a Keeper for the configuration of the other parts, which it gets with Join before
// anything happens.
func New(cfg Config) *Salvager {
	return &Salvager{cfg: cfg, wake: make(chan struct{}, 1), turn: make(chan struct{}, 1),
		files: map[lcfs.Ino][]*filedata.Lost{}}
}

// Join says of what the Keeper keeps.
func (k *Salvager) Join(n *metadata.DB, d *filedata.Data) { k.names, k.data = n, d }

// Lost takes the bytes that are lost of a file; see filedata.Config.Keep.
func (k *Salvager) Lost(l *filedata.Lost) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.files[l.Ino] = append(k.files[l.Ino], l)
	k.poke()
}

// Unmade has the bytes of files put by that never came to be.
func (k *Salvager) Unmade(inos []lcfs.Ino) { k.data.Keep(inos) }

// Files returns the files of which names are wanted.
func (k *Salvager) Files() (now []lcfs.Ino) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for ino, lost := range k.files {
		if keep, _ := k.fate(ino, lost); keep {
			now = append(now, ino)
		}
	}
	return now
}

// fate says whether to keep what was lost of a file, or to drop it: a program that was told that
// there is no room knows best what to do, and nobody wants the rest of it to take what room there
// is. Neither is so while one that has the file open may still be told.
func (k *Salvager) fate(ino lcfs.Ino, lost []*filedata.Lost) (keep, drop bool) {
	if slices.ContainsFunc(lost, func(l *filedata.Lost) bool { return !l.Full }) {
		return true, false
	}
	heard, open := k.cfg.Losses.Fate(ino)
	return !heard && !open, heard
}

// tidy drops what is not to be kept, and reports whether anything has yet to be decided.
func (k *Salvager) tidy() (later bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for ino, lost := range k.files {
		keep, drop := k.fate(ino, lost)
		if later = later || !keep && !drop; drop {
			for _, l := range lost {
				k.data.Drop(l)
			}
			delete(k.files, ino)
		}
	}
	return later
}

// Undone takes what was undone.
func (k *Salvager) Undone(u *metadata.Undone) {
	if len(u.Inodes) == 0 {
		return
	}
	w := &incident{Undone: u, lost: map[lcfs.Ino][]*filedata.Lost{}, at: time.Unix(0, k.names.Now()).UTC()}
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, s := range u.Inodes {
		if l := k.files[s.Rec.Ino]; l != nil {
			w.lost[s.Rec.Ino] = l
			delete(k.files, s.Rec.Ino)
		}
	}
	k.incidents = append(k.incidents, w)
	k.poke()
}

func (k *Salvager) poke() {
	select {
	case k.wake <- struct{}{}:
	default:
	}
}

// Run keeps what is undone, until ctx ends.
func (k *Salvager) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-k.wake:
		}
		for tries := 0; ; tries++ {
			if pause(ctx, gather) != nil {
				return nil
			}
			if k.Save(ctx) == nil && !k.tidy() {
				break
			}
			select { // what is undone meanwhile must not wait: its old bytes may be erased soon
			case <-k.wake:
				tries = -1
			case <-time.After(min(gather<<min(tries, 10), maxPause) - gather):
			case <-ctx.Done():
				return nil
			}
		}
	}
}

func pause(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Save keeps what has been undone so far. An error says that some of it is still in memory only.
func (k *Salvager) Save(ctx context.Context) error {
	select {
	case k.turn <- struct{}{}:
	case <-ctx.Done():
		return lcfs.E("keep what was undone", lcfs.Interrupted, ctx.Err())
	}
	defer func() { <-k.turn }()
	k.tidy()
	if len(k.Files()) > 0 && !k.names.Describe() {
		return lcfs.Errorf("keep what was undone", lcfs.Busy, "more is about to be undone")
	}
	k.mu.Lock()
	incidents := k.incidents
	k.incidents = nil
	k.mu.Unlock()
	var failed error
	for i, w := range incidents {
		err := k.save(ctx, w)
		if err == nil {
			continue
		}
		if w.tries++; w.tries < maxTries {
			k.mu.Lock()
			k.incidents = append(k.incidents, w)
			k.mu.Unlock()
			failed = errors.Join(failed, err)
		} else {
			k.cfg.Log.Error("what was undone could not be kept and is lost", "err", err, "inodes", len(w.Inodes))
			k.drop(w)
		}
		if ctx.Err() != nil {
			k.mu.Lock()
			k.incidents = append(k.incidents, incidents[i+1:]...)
			k.mu.Unlock()
			break
		}
	}
	return failed
}

// Finish is Save that tries a few times, for a mount that ends.
func (k *Salvager) Finish(ctx context.Context) (err error) {
	for tries := range 3 {
		if err = k.Save(ctx); err == nil || pause(ctx, gather<<tries) != nil {
			break
		}
	}
	return err
}

// drop gives back the memory.
func (k *Salvager) drop(w *incident) {
	for _, list := range w.lost {
		for _, l := range list {
			k.data.Drop(l)
		}
	}
}

// save keeps one incident. It may be called again after an error.
func (k *Salvager) save(ctx context.Context, w *incident) error {
	if w.plan == nil {
		p, err := k.look(ctx, w)
		if err != nil {
			return err
		}
		w.plan = p
	}
	if len(w.plan.inodes)+len(w.plan.lines) > 0 {
		err := k.write(ctx, w)
		if w.plan.root.ino == 0 {
			w.plan = nil // by the next time people may have tidied up
			return err
		}
		if gone(err) != nil { // else somebody has removed the directory already
			return err
		}
		k.cfg.Log.Warn("changes that programs had made were undone; what they were is kept in the volume", "dir",
			w.plan.dir,
			"files", len(w.plan.inodes)-1, "others", len(w.plan.lines))
		if k.cfg.Told != nil {
			k.cfg.Told(len(w.plan.inodes) - 1 + len(w.plan.lines))
		}
	}
	k.drop(w)
	return nil
}
