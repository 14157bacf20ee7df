package snapshotfs

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// How old what the masters have said may be.
const (
	listAge = time.Second
	nameAge = time.Minute // the name of the directory that has the snapshots, which hardly ever changes
)

// Info is what the masters tell of a snapshot.
type Info struct {
	Number    uint64 // rises
	Name      string
	Taken     time.Time
	Scheduled bool  // it goes by itself
	Bytes     int64 // that are only kept for it
}

// known is which snapshots there are, as the masters say.
type known struct {
	master Master

	mu     sync.Mutex
	said   *said         // nil: nothing yet
	asking chan struct{} // closed when a question is answered; nil: none is under way
}

// said is one answer. It is not changed.
type said struct {
	at        time.Time // when it was asked for
	dir       string    // name of the directory that has the snapshots; "": no master knows of any
	snapshots []Info    // the oldest first
}

// get returns what the masters say, or have said at most age ago. Many who ask at once share a
// question. Who goes on asking does not wait for the masters, as it comes once half of age is over.
func (k *known) get(ctx context.Context, age time.Duration) (*said, error) {
	for oldest := time.Now().Add(-age); ; {
		k.mu.Lock()
		said, asking := k.said, k.asking
		if said != nil && !said.at.Before(oldest) {
			if asking == nil && time.Since(said.at) > age/2 {
				k.asking = make(chan struct{})
				go func() { _, _ = k.ask(context.Background()) }() // if it fails, the next one asks
			}
			k.mu.Unlock()
			return said, nil
		}
		if asking == nil {
			k.asking = make(chan struct{})
			k.mu.Unlock()
			return k.ask(ctx)
		}
		k.mu.Unlock()
		select {
		case <-asking:
		case <-ctx.Done():
			return nil, lcfs.E("find snapshots", lcfs.Interrupted, ctx.Err())
		}
	}
}

func (k *known) ask(ctx context.Context) (*said, error) {
	now := &said{at: time.Now()}
	r, err := k.master.Snapshots(ctx)
	if lcfs.KindOf(err) == lcfs.Unsupported { // it is of a release before there were any
		r, err = &wire.Snapshots{}, nil
	}
	now.read(r)
	k.mu.Lock()
	defer k.mu.Unlock()
	close(k.asking)
	k.asking = nil
	if err != nil {
		return nil, err
	}
	k.said = now
	return now, nil
}

// read takes what the masters say, but for names that would not do in a directory.
func (s *said) read(r *wire.Snapshots) {
	s.dir = r.GetDir()
	seen := map[string]bool{"": true, ".": true, "..": true, Latest: true}
	for _, i := range r.GetSnapshots() {
		if !seen[i.Name] && len(i.Name) <= lcfs.MaxName && !strings.ContainsAny(i.Name, "/\x00") {
			seen[i.Name] = true
			s.snapshots = append(s.snapshots, Info{Number: i.Number, Name: i.Name, Taken: time.Unix(0, i.Taken),
				Scheduled: i.Scheduled, Bytes: i.Bytes})
		}
	}
}

// find returns the snapshot for which is returns true, or nil.
func (s *said) find(is func(*Info) bool) *Info {
	i := slices.IndexFunc(s.snapshots, func(i Info) bool { return is(&i) })
	if i < 0 {
		return nil
	}
	return &s.snapshots[i]
}
