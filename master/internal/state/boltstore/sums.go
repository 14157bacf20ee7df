package boltstore

import (
	"errors"
	"hash/crc32"
	"runtime/debug"
	"slices"
	"unsafe"

	"go.etcd.io/bbolt"
)

// ErrDamaged is the panic of a View or a Cursor that has found a wrong page. From then on, it is
// also the error of Read, Write and SaveSums.
var ErrDamaged = errors.New("its pages are not those that were written")

// IsDamaged reports whether any call has found a wrong page.
func (s *Store) IsDamaged() bool { return s.damaged.Load() }

// panicDamaged takes the store out of service, and panics with ErrDamaged.
func (s *Store) panicDamaged() {
	s.damaged.Store(true)
	panic(ErrDamaged)
}

// CatchDamage runs f, and returns its panic if that is or wraps ErrDamaged. Other panics go on.
func CatchDamage(f func()) (err error) {
	defer func() {
		p := recover()
		if err, _ = p.(error); p != nil && !errors.Is(err, ErrDamaged) {
			panic(p)
		}
	}()
	f()
	return nil
}

// pageSums has the checksums of the pages that one transaction has left.
type pageSums struct {
	tx   uint64
	root uint64 // the page that names the buckets; 0: there are no sums yet
	// byPage has a sum at the id of each page of the tree. Later transactions share the array, and
	// change only the sums of pages that bbolt has reused, which no open view can reach.
	byPage []uint32
}

// sumPage returns the checksum of a page without its padding, which is often a third of it. The sum
// is never 0, so that 0 can stand for no page.
func sumPage(p diskPage) uint32 { return max(1, crc32.Checksum(p.b[:p.usedBytes()], castagnoli)) }

// mappedFile reads pages from bbolt's mapping. It is valid while its transaction is open, and until
// that transaction commits.
type mappedFile struct {
	store *Store
	bytes []byte
	sums  []uint32 // see pageSums.byPage
}

func (s *Store) mapFile(tx *bbolt.Tx, sums []uint32) mappedFile {
	start := *(*unsafe.Pointer)(unsafe.Pointer(&s.db.Info().Data)) // a mapping, not Go's memory
	return mappedFile{s, unsafe.Slice((*byte)(start), tx.Size()), sums}
}

// readUnchecked returns a page with its overflow pages. It panics if they are not in the file.
func (f *mappedFile) readUnchecked(id uint64) diskPage {
	return readWholePage(f.bytes[id*uint64(f.store.page):], f.store.page)
}

// readAndSum returns a page and its present checksum. A page that is not in the file, or that the
// disk cannot read, is damage.
func (f *mappedFile) readAndSum(id uint64) (diskPage, uint32) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if recover() != nil {
			f.store.panicDamaged()
		}
	}()
	p := f.readUnchecked(id)
	return p, sumPage(p)
}

// readChecked returns a page, or panics with ErrDamaged.
func (f *mappedFile) readChecked(id uint64) diskPage {
	p, sum := f.readAndSum(id)
	if id >= uint64(len(f.sums)) || sum != f.sums[id] {
		f.store.panicDamaged()
	}
	return p
}

// adoptSums begins with the checksums of a file that was just opened. Each other sum must be 0.
func (s *Store) adoptSums(sums pageSums) {
	s.sums, s.links = sums, make([]uint8, len(sums.byPage))
	for id, sum := range sums.byPage {
		s.links[id] = uint8(min(sum, 1))
	}
}

// publishCommit lets views read the last commit. It first sums the commit's new pages, and checks
// the pages that they replace: bbolt has copied rows from those. It panics with ErrDamaged. The
// caller holds writing, so no transaction overwrites the replaced pages meanwhile.
func (s *Store) publishCommit(committed uint64) error {
	tx, err := s.db.Begin(false)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if uint64(tx.ID()) != committed { // bbolt has left a damaged header for the older one
		s.panicDamaged()
	}
	added := int(tx.Size())/s.page - len(s.links)
	s.links = append(s.links, make([]uint8, added)...)
	next := pageSums{committed, uint64(tx.Cursor().Bucket().Root()), append(s.sums.byPage, make([]uint32, added)...)}
	f := s.mapFile(tx, next.byPage)
	f.linkPage(next.root)
	if s.sums.root != 0 {
		f.unlinkPage(s.sums.root)
	}
	buckets := readPage(slices.Clone(f.readChecked(next.root).b))
	s.publishing.Lock()
	defer s.publishing.Unlock()
	s.sums, s.buckets = next, buckets
	return nil
}

// linkPage counts a link from the new tree to a page. A page that the old tree lacks gets its sum,
// and links to its children.
func (f *mappedFile) linkPage(id uint64) {
	links := f.store.links
	if id >= uint64(len(links)) {
		f.store.panicDamaged()
	}
	links[id]++
	if links[id] > 1 {
		return
	}
	p, sum := f.readAndSum(id)
	f.sums[id] = sum
	for child := range p.iterateChildren {
		f.linkPage(child)
	}
}

// unlinkPage drops a link from the old tree to a page. A page that the new tree lacks is checked,
// and drops the links to its children. Its sum stays for the open views.
func (f *mappedFile) unlinkPage(id uint64) {
	links := f.store.links
	links[id]--
	if links[id] > 0 {
		return
	}
	for child := range f.readChecked(id).iterateChildren {
		f.unlinkPage(child)
	}
}
