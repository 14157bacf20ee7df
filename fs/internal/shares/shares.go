package shares

import (
	"context"
	"sync"

	"lcfs/pkg/lcfs"
)

// Party is one user in one project. The zero Party is an unknown user outside all projects.
type Party struct {
	Project lcfs.ProjectID
	User    User
}

// User is a uid plus one. 0: the user is unknown.
type User uint32

// UserOf returns the User with a uid. The uid -1, which no user has, gives the unknown user.
func UserOf(uid uint32) User { return User(uid + 1) }

// Key is the key under which a context has the *Party that its operation works for.
type Key struct{}

// PartyOf returns the party of a context, or the zero Party.
func PartyOf(ctx context.Context) Party {
	if p, ok := ctx.Value(Key{}).(*Party); ok {
		return *p
	}
	return Party{}
}

// groupTimes is how many times as much as is free a project or a user may hold.
const groupTimes = 15

// Pool counts how much of one thing each party holds.
type Pool struct {
	limit int64
	times int64 // a party may hold so many times as much as is free

	mu       sync.Mutex // guards all below
	used     int64
	parties  map[Party]int64
	projects map[lcfs.ProjectID]int64
	users    map[User]int64
}

// NewPool returns a pool of which one party can hold half.
func NewPool(limit int64) *Pool {
	return &Pool{limit: limit, times: 1, parties: map[Party]int64{}, projects: map[lcfs.ProjectID]int64{},
		users: map[User]int64{}}
}

// NewBuffer returns a pool of which one party can hold seven eighths. It suits memory that drains
// by itself: the others need only a little of it, and a lone party is faster with more.
func NewBuffer(limit int64) *Pool {
	p := NewPool(limit)
	p.times = 7
	return p
}

// Fits reports whether a party may get n more.
func (p *Pool) Fits(who Party, n int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.fitsLocked(who, n)
}

func (p *Pool) fitsLocked(who Party, n int64) bool {
	free := p.limit - p.used - n
	if p.used+n <= free {
		return true // no party holds more than all together
	}
	return p.parties[who]+n <= p.times*free && p.projects[who.Project]+n <= groupTimes*free &&
		(who.User == 0 || p.users[who.User]+n <= groupTimes*free)
}

// Take counts n more for a party if they fit, and reports whether they do.
func (p *Pool) Take(who Party, n int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	fits := p.fitsLocked(who, n)
	if fits {
		p.addLocked(who, n)
	}
	return fits
}

// Add counts n more for a party, even beyond its share. A negative n gives some back.
func (p *Pool) Add(who Party, n int64) {
	if n == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.addLocked(who, n)
}

func (p *Pool) addLocked(who Party, n int64) {
	p.used += n
	addTo(p.parties, who, n)
	addTo(p.projects, who.Project, n)
	addTo(p.users, who.User, n)
}

func addTo[K comparable](counts map[K]int64, key K, n int64) {
	if sum := counts[key] + n; sum == 0 {
		delete(counts, key)
	} else {
		counts[key] = sum
	}
}

// Held returns how much a party holds.
func (p *Pool) Held(who Party) int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.parties[who]
}

// HeldInProject returns how much all parties of a project hold.
func (p *Pool) HeldInProject(id lcfs.ProjectID) int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.projects[id]
}

// Used returns how much all parties hold together.
func (p *Pool) Used() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.used
}

// Limit returns the size of the pool.
func (p *Pool) Limit() int64 { return p.limit }
