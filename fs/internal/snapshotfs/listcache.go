package snapshotfs

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"lcfs/internal/when"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// How long the masters' answer may be cached.
const (
	listAge = time.Second
	nameAge = time.Minute // for the name of the snapshots' directory, which hardly ever changes
)

// Info is the masters' description of a snapshot.
type Info struct {
	Number    uint64 // later snapshots have higher numbers
	Name      string
	Taken     time.Time
	Scheduled bool  // the schedule took it and will delete it
	Bytes     int64 // bytes that only this snapshot keeps

	Recent  bool      `json:",omitempty"` // it is one of the last minutes with changes
	Expires time.Time `json:",omitzero"`  // of the snapshot of a clean-up
}

// IsBrief reports whether the snapshot is a recent one or that of a clean-up. Such a snapshot is
// never Latest, and is not in Backup or UTC.
func (i Info) IsBrief() bool { return i.Recent || !i.Expires.IsZero() }

// ListDates returns the names and dates of snapshots, for when.When.Choose.
func ListDates(all []Info) (dates []when.Snapshot) {
	for _, i := range all {
		dates = append(dates, when.Snapshot{Name: i.Name, Taken: i.Taken, Recent: i.Recent, Expires: i.Expires})
	}
	return dates
}

// listCache caches the masters' list of snapshots.
type listCache struct {
	master Master

	mu     sync.Mutex
	list   *snapshotList // nil: no answer yet
	asking chan struct{} // closed when the running request is answered; nil: none is running
}

// snapshotList is one answer of the masters. It never changes.
type snapshotList struct {
	at        time.Time // when the request was sent
	dir       string    // name of the snapshots' directory; "": the masters know no snapshots
	snapshots []Info    // oldest first
	history   []Info    // those and the brief ones, oldest first
	// These can be found, but are never listed.
	temporary []Info // of this session
	expired   []Info // recent ones that stay for the commands which have chosen them, oldest first
}

// get returns an answer of the masters that is at most age old. Concurrent callers share one
// request. After half of age, get refreshes the answer in the background, so that frequent callers
// never wait for the masters.
func (k *listCache) get(ctx context.Context, age time.Duration) (*snapshotList, error) {
	for oldest := time.Now().Add(-age); ; {
		k.mu.Lock()
		list, asking := k.list, k.asking
		if list != nil && !list.at.Before(oldest) {
			if asking == nil && time.Since(list.at) > age/2 {
				k.asking = make(chan struct{})
				go func() { _, _ = k.fetch(context.Background()) }() // after a failure, the next caller asks
			}
			k.mu.Unlock()
			return list, nil
		}
		if asking == nil {
			k.asking = make(chan struct{})
			k.mu.Unlock()
			return k.fetch(ctx)
		}
		k.mu.Unlock()
		select {
		case <-asking:
		case <-ctx.Done():
			return nil, lcfs.E("find snapshots", lcfs.Interrupted, ctx.Err())
		}
	}
}

// sameOrNewest returns the snapshot numbered was if that still exists, otherwise the newest. Kind
// NotFound: there is no snapshot.
func (k *listCache) sameOrNewest(ctx context.Context, was uint64) (*Info, error) {
	list, err := k.get(ctx, listAge)
	if err != nil {
		return nil, err
	}
	if i := list.find(func(i *Info) bool { return i.Number == was }); i != nil {
		return i, nil
	}
	if list, err = k.get(ctx, 0); err != nil {
		return nil, err
	}
	if len(list.snapshots) == 0 {
		return nil, lcfs.Errorf("find snapshot", lcfs.NotFound, "there is no snapshot yet")
	}
	return &list.snapshots[len(list.snapshots)-1], nil
}

func (k *listCache) fetch(ctx context.Context) (*snapshotList, error) {
	now := &snapshotList{at: time.Now()}
	r, err := k.master.Snapshots(ctx)
	now.fill(r)
	k.mu.Lock()
	defer k.mu.Unlock()
	close(k.asking)
	k.asking = nil
	if err != nil {
		return nil, err
	}
	k.list = now
	return now, nil
}

// fill copies the masters' answer. It skips snapshots whose names a directory cannot hold.
func (s *snapshotList) fill(r *wire.Snapshots) {
	s.dir = r.GetDir()
	seen := map[string]bool{"": true, ".": true, "..": true, Latest: true}
	valid := func(all []*wire.Snapshot) (list []Info) {
		for _, i := range all {
			if seen[i.Name] || len(i.Name) > lcfs.MaxName || strings.ContainsAny(i.Name, "/\x00") {
				continue
			}
			seen[i.Name] = true
			info := Info{Number: i.Number, Name: i.Name, Taken: time.Unix(0, i.Taken), Scheduled: i.Scheduled,
				Bytes: i.Bytes}
			if i.Expires != 0 {
				info.Expires = time.Unix(0, i.Expires)
			}
			list = append(list, info)
		}
		return list
	}
	s.snapshots, s.temporary = valid(r.GetSnapshots()), valid(r.GetTemporary())
	s.history = slices.Concat(s.snapshots, valid(r.GetCleanUps()))
	for _, listed := range r.GetRecent() {
		for _, i := range valid([]*wire.Snapshot{listed}) {
			i.Recent = true
			if listed.Expired {
				s.expired = append(s.expired, i)
			} else {
				s.history = append(s.history, i)
			}
		}
	}
	slices.SortFunc(s.history, compareNumbers)
}

func compareNumbers(a, b Info) int { return cmp.Compare(a.Number, b.Number) }

// historyAsOf returns the history with the expired snapshots that a command still needs: the one
// that it names, and those that were listed when it began. Each new recent snapshot expires one.
func (s *snapshotList) historyAsOf(began time.Time, named string) []Info {
	first := len(s.expired)
	for _, i := range s.history {
		if i.Recent && !began.IsZero() && i.Taken.After(began) {
			first--
		}
	}
	all := slices.Clone(s.history)
	for at, i := range s.expired {
		if at >= first || i.Name == named {
			all = append(all, i)
		}
	}
	slices.SortFunc(all, compareNumbers)
	return all
}

// find returns the first snapshot that matches the predicate is, or nil.
func (s *snapshotList) find(is func(*Info) bool) *Info {
	for _, list := range [][]Info{s.history, s.temporary, s.expired} {
		if i := slices.IndexFunc(list, func(i Info) bool { return is(&i) }); i >= 0 {
			return &list[i]
		}
	}
	return nil
}
