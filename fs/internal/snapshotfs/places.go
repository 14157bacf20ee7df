package snapshotfs

import (
	"slices"
	"sync"

	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
)

const (
	maxPlaces     = 1 << 15 // in each of the two maps
	maxNeighbours = 64
)

// places remembers where the kernel has lately found the inodes of snapshots.
type places struct {
	mu           sync.Mutex
	newer, older map[placeKey]place
}

type placeKey struct {
	snapshot uint64
	ino      lcfs.Ino
}

// place has slices whose elements never change.
type place struct {
	dirs       []lcfs.Ino // with a name of the inode
	neighbours []lcfs.Ino // a part of the listing with the inode, which programs may open next
}

// noteListing records the inodes of a part of a listing.
func (p *places) noteListing(snapshot uint64, dir lcfs.Ino, attrs []ops.Attr) {
	var inos []lcfs.Ino
	for i := range attrs {
		if attrs[i].Ino != 0 {
			inos = append(inos, attrs[i].Ino)
		}
	}
	for neighbours := range slices.Chunk(inos, maxNeighbours) {
		for _, ino := range neighbours {
			p.note(snapshot, dir, ino, neighbours)
		}
	}
}

// note records that an inode has a name in dir. neighbours may be nil.
func (p *places) note(snapshot uint64, dir, ino lcfs.Ino, neighbours []lcfs.Ino) {
	p.mu.Lock()
	defer p.mu.Unlock()
	key := placeKey{snapshot, ino}
	at := p.findLocked(key)
	if !slices.Contains(at.dirs, dir) {
		at.dirs = append(at.dirs, dir)
	}
	if neighbours != nil {
		at.neighbours = neighbours
	}
	if p.newer == nil || len(p.newer) >= maxPlaces {
		p.newer, p.older = map[placeKey]place{}, p.newer
	}
	p.newer[key] = at
}

// find returns the place of an inode, zero if it is unknown.
func (p *places) find(snapshot uint64, ino lcfs.Ino) place {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.findLocked(placeKey{snapshot, ino})
}

func (p *places) findLocked(key placeKey) place {
	if at, ok := p.newer[key]; ok {
		return at
	}
	return p.older[key]
}
