package snapshotfs

import (
	"slices"
	"sync"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
)

const (
	maxPlaces     = 1 << 15 // in each of the two maps
	maxNeighbours = 64
	maxNames      = 8 // beyond so many, an inode's place takes only names in further directories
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
	links      []link
	neighbours []lcfs.Ino // a part of the listing with the inode, which programs may open next
}

// link is one name of an inode.
type link struct {
	dir  lcfs.Ino
	name string
}

// listDirs returns each directory with a name of the inode once.
func (p place) listDirs() []lcfs.Ino {
	dirs := make([]lcfs.Ino, len(p.links))
	for i, l := range p.links {
		dirs[i] = l.dir
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

// noteListing records the inodes of a part of a listing. attrs belong to its entries.
func (p *places) noteListing(snapshot uint64, dir lcfs.Ino, part []metadata.Entry, attrs []ops.Attr) {
	var inos []lcfs.Ino
	var names []string
	for i := range attrs {
		if attrs[i].Ino != 0 {
			inos, names = append(inos, attrs[i].Ino), append(names, part[i].Name)
		}
	}
	for i, ino := range inos {
		first := i - i%maxNeighbours
		p.note(snapshot, link{dir, names[i]}, ino, inos[first:min(first+maxNeighbours, len(inos))])
	}
}

// note records a name of an inode. neighbours may be nil.
func (p *places) note(snapshot uint64, l link, ino lcfs.Ino, neighbours []lcfs.Ino) {
	p.mu.Lock()
	defer p.mu.Unlock()
	key := placeKey{snapshot, ino}
	at := p.findLocked(key)
	isKnown := func(k link) bool {
		isSameOrSurplus := k.name == l.name || len(at.links) >= maxNames
		return k.dir == l.dir && isSameOrSurplus
	}
	if !slices.ContainsFunc(at.links, isKnown) {
		at.links = append(at.links, l)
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
