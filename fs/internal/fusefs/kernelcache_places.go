package fusefs

import (
	"path"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"lcfs/fs/internal/snapshotfs"
	"lcfs/pkg/lcfs"
)

// maxPlaces bounds dirPlaces; beyond it, directories are evicted. It also bounds the moves and the
// threads that dirPlaces tracks.
const maxPlaces = 1 << 14

// place is a name in a directory.
type place struct {
	dir  lcfs.Ino
	name string
}

// dirPlaces records under which name the kernel has got each directory; see kernelcache_moved.go.
// The next process begins without these records. mu guards all fields.
type dirPlaces struct {
	mu      sync.Mutex
	of      map[lcfs.Ino]place
	at      map[place]lcfs.Ino    // the inverse of of
	unused  map[lcfs.Ino]bool     // the directories in of that the kernel has forgotten
	moves   map[lcfs.Ino]*dirMove // the directories that the kernel may still have in an old place
	threads map[uint32]*dirMove   // the threads whose lookups have found such a directory
	met     atomic.Bool           // false if threads is empty; every request reads it, without mu
	guessed time.Time             // the guesses up to this time are taken; see mayGuessMove
}

func newDirPlaces() *dirPlaces {
	return &dirPlaces{of: map[lcfs.Ino]place{}, at: map[place]lcfs.Ino{}, moves: map[lcfs.Ino]*dirMove{},
		unused: map[lcfs.Ino]bool{}, threads: map[uint32]*dirMove{}}
}

// noteAnswer runs after each request that has succeeded, and records where its answer puts a
// directory. Directories in snapshots never move.
func (p *dirPlaces) noteAnswer(r *request) {
	out := (*fuse.EntryOut)(unsafe.Pointer(&r.payload(page)[0]))
	switch in := argsOf[fuse.RenameIn](r); r.opcode {
	case opLookup:
		if ino := r.conn.inoOf(out.NodeId); out.IsDir() && !snapshotfs.IsNode(ino) {
			if name := nameAfter[fuse.InHeader](r); name != "." && name != ".." {
				p.noteLookup(r, name, ino)
			}
		}
	case opMkdir:
		p.noteEntry(place{r.ino(), nameAfter[fuse.MkdirIn](r)}, r.conn.inoOf(out.NodeId))
	case opRename:
		p.noteRename(r, unsafe.Offsetof(in.Flags), false)
	case opRename2:
		p.noteRename(r, unsafe.Sizeof(*in), in.Flags&unix.RENAME_EXCHANGE != 0)
	}
}

// noteLookup records the answer to a lookup that has found a directory.
func (p *dirPlaces) noteLookup(r *request, name string, ino lcfs.Ino) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.moves)+len(p.threads) >= maxPlaces { // most of these threads have exited
		clear(p.moves)
		clear(p.threads)
	}
	old := p.of[ino]
	if old.dir != r.ino() && r.conn.kernelHasInode(ino) {
		p.moves[ino] = &dirMove{ino: ino, from: old, to: place{r.ino(), name}, done: make(chan struct{})}
	}
	if m := p.moves[ino]; m != nil {
		p.threads[r.thread] = m
		p.met.Store(true)
	}
	p.put(ino, place{r.ino(), name})
}

// noteEntry records a directory that the kernel gets from a listing or from mkdir. A listing does
// not fail if the kernel cannot move the directory, so a move waits for the next lookup.
func (p *dirPlaces) noteEntry(at place, ino lcfs.Ino) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if old, known := p.of[ino]; !known || old.dir == at.dir {
		p.put(ino, at)
	}
}

// noteRename records a rename by a program of this mount. The request has its names at that offset.
func (p *dirPlaces) noteRename(r *request, names uintptr, exchange bool) {
	from, to := place{dir: r.ino()}, place{dir: r.conn.inoOf(argsOf[fuse.RenameIn](r).Newdir)}
	from.name, names = r.stringAt(names)
	to.name, _ = r.stringAt(names)
	p.mu.Lock()
	defer p.mu.Unlock()
	moved, other := p.at[from], p.at[to]
	if moved != 0 {
		p.put(moved, to)
	}
	if other != 0 && exchange {
		p.put(other, from)
	}
}

// put gives a directory its place, and takes that place from any other directory. mu is held.
func (p *dirPlaces) put(ino lcfs.Ino, at place) {
	if delete(p.unused, ino); p.of[ino] == at {
		return
	}
	p.remove(ino)
	p.remove(p.at[at])
	if len(p.of) >= maxPlaces {
		p.evictPlace()
	}
	p.of[ino], p.at[at] = at, ino
}

// noteForget makes a directory the first choice for eviction. Its place stays until then, because
// a FORGET may be read after a later lookup.
func (p *dirPlaces) noteForget(ino lcfs.Ino) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, known := p.of[ino]; known {
		p.unused[ino] = true
	}
}

// evictPlace removes one place. mu is held.
func (p *dirPlaces) evictPlace() {
	for ino := range p.unused {
		p.remove(ino)
		return
	}
	for ino := range p.of {
		p.remove(ino)
		return
	}
}

func (p *dirPlaces) remove(ino lcfs.Ino) {
	delete(p.at, p.of[ino])
	delete(p.of, ino)
	delete(p.unused, ino)
}

// isTaken reports whether the kernel has got a directory under a name.
func (p *dirPlaces) isTaken(at place) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.at[at] != 0
}

// pathOf returns the path from top to a directory, or "" if a part of it is unknown.
func (p *dirPlaces) pathOf(top, ino lcfs.Ino) (below string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for range len(p.of) + 1 { // old records may form a circle
		at, known := p.of[ino]
		if !known {
			break
		}
		if below, ino = path.Join(at.name, below), at.dir; ino == top {
			return below
		}
	}
	return ""
}

// nameOf returns the name of a directory, or "" if it is unknown.
func (p *dirPlaces) nameOf(ino lcfs.Ino) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.of[ino].name
}

// moveOf returns the move that a thread has met, or nil.
func (p *dirPlaces) moveOf(thread uint32) *dirMove {
	if !p.met.Load() {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.threads[thread]
}

// mayGuessMove reports whether the mount may treat a directory without a known place as moved. Such
// a directory has seldom moved, and each guess starts a process. So there is one guess for each
// second, and the mount saves those of a minute.
func (p *dirPlaces) mayGuessMove(now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if oldest := now.Add(-time.Minute); p.guessed.Before(oldest) {
		p.guessed = oldest
	}
	if now.Sub(p.guessed) < time.Second {
		return false
	}
	p.guessed = p.guessed.Add(time.Second)
	return true
}

// forgetMove keeps further lookups from meeting a move.
func (p *dirPlaces) forgetMove(m *dirMove) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.moves[m.ino] == m {
		delete(p.moves, m.ino)
	}
}

// forgetMoveOf undoes the record that a thread has met a move.
func (p *dirPlaces) forgetMoveOf(thread uint32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.threads, thread)
	p.met.Store(len(p.threads) > 0)
}
