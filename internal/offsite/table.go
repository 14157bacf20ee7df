package offsite

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"iter"
	"os"
	"slices"
	"sort"
	"sync"

	"golang.org/x/sys/unix"

	"lcfs/pkg/lcfs"
)

// spool is a temporary file without a name. Its first error stays, and finish returns it. The zero
// spool is empty.
type spool struct {
	file *os.File
	out  *bufio.Writer
	size int64
	err  error
}

// spoolDir is not /tmp, which often lies in memory.
func spoolDir() string {
	if dir := cmp.Or(os.Getenv("TMPDIR"), "/var/tmp"); unix.Access(dir, unix.W_OK) == nil {
		return dir
	}
	return os.TempDir()
}

func (s *spool) Write(p []byte) (int, error) {
	if s.file == nil && s.err == nil {
		var err error
		if s.file, err = os.CreateTemp(spoolDir(), "lcfs-offsite-"); err == nil {
			s.out, err = bufio.NewWriterSize(s.file, 64<<10), os.Remove(s.file.Name())
		}
		s.noteError(err)
	}
	if s.err != nil {
		return 0, s.err
	}
	n, err := s.out.Write(p)
	s.size += int64(n)
	return n, s.noteError(err)
}

// finish makes all written bytes readable in the file.
func (s *spool) finish() error {
	if s.file == nil {
		return s.err
	}
	return s.noteError(s.out.Flush())
}

func (s *spool) noteError(err error) error {
	if err != nil && s.err == nil {
		s.err = lcfs.Errorf("spool", lcfs.Unavailable, "a temporary file in %s: %v", spoolDir(), cmp.Or(errors.Unwrap(err), err)).
			WithRemedy("set TMPDIR to a writable directory with room")
	}
	return s.err
}

// reset frees the file, and leaves an empty spool.
func (s *spool) reset() {
	if s.file != nil {
		s.file.Close()
	}
	*s = spool{}
}

// entry is an object, and a number whose meaning depends on the table.
type entry struct {
	Ref
	value uint64
}

const entrySize = refSize + 8

func (e entry) encode() []byte {
	return be.AppendUint64(e.appendTo(make([]byte, 0, entrySize)), e.value)
}

func parseEntry(b []byte) entry { return entry{parseRef(b), be.Uint64(b[refSize:])} }

// table is a set of objects in a mapped spool, whose pages the kernel can evict. Lookups see the
// entries as of the last sort. The zero table is empty. Only sort and reset must run alone.
type table struct {
	sorted entries

	mu    sync.Mutex // guards the fields below
	spool spool
	bytes uint64 // sum of the lengths
}

// add adds an entry. The next sort returns its error.
func (t *table) add(r Ref, value uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.bytes += uint64(r.Length)
	_, _ = t.spool.Write(entry{r, value}.encode())
}

// count returns the number of calls of add.
func (t *table) count() uint64 { return uint64(t.spool.size / entrySize) }

func (t *table) sort() (err error) {
	if err := t.spool.finish(); err != nil || t.spool.size == int64(len(t.sorted)) {
		return err
	}
	t.unmap()
	t.sorted, err = unix.Mmap(int(t.spool.file.Fd()), 0, int(t.spool.size), unix.PROT_READ|unix.PROT_WRITE,
		unix.MAP_SHARED)
	sort.Sort(t.sorted)
	return t.spool.noteError(err)
}

func (t *table) find(r Ref) (entry, bool) { return t.findPrefix(entry{Ref: r}, refSize) }

func (t *table) has(r Ref) bool {
	_, found := t.find(r)
	return found
}

// hasRoot ignores the length, and so finds a cut file, too.
func (t *table) hasRoot(r Ref) bool {
	_, found := t.findPrefix(entry{Ref: r}, hashSize)
	return found
}

// hasEntry also compares the value.
func (t *table) hasEntry(e entry) bool {
	_, found := t.findPrefix(e, entrySize)
	return found
}

// findPrefix returns an entry whose first n bytes are those of e.
func (t *table) findPrefix(e entry, n int) (entry, bool) {
	prefix := e.encode()[:n]
	i, found := sort.Find(t.sorted.Len(), func(i int) int { return bytes.Compare(prefix, t.sorted.at(i)[:n]) })
	if !found {
		return entry{}, false
	}
	return parseEntry(t.sorted.at(i)[:]), true
}

// all yields each object once, in order.
func (t *table) all() iter.Seq[entry] {
	return func(yield func(entry) bool) {
		var last []byte
		for b := range slices.Chunk(t.sorted, entrySize) {
			if !bytes.Equal(last, b[:refSize]) && !yield(parseEntry(b)) {
				return
			}
			last = b[:refSize]
		}
	}
}

// countWhere counts the objects that f accepts.
func (t *table) countWhere(f func(entry) bool) (n uint64) {
	for e := range t.all() {
		if f(e) {
			n++
		}
	}
	return n
}

// filter returns a sorted table of the entries that keep accepts. The caller must reset that table,
// also after an error.
func (t *table) filter(keep func(entry) bool) (*table, error) {
	some := new(table)
	for e := range t.all() {
		if keep(e) {
			some.add(e.Ref, e.value)
		}
	}
	return some, some.sort()
}

func (t *table) unmap() {
	if t.sorted != nil {
		_ = unix.Munmap(t.sorted) // fails only for other memory
		t.sorted = nil
	}
}

// reset frees the file, and leaves an empty table.
func (t *table) reset() {
	t.unmap()
	t.spool.reset()
	t.bytes = 0
}

// entries sorts encoded entries in place.
type entries []byte

func (e entries) at(i int) *[entrySize]byte { return (*[entrySize]byte)(e[i*entrySize:]) }
func (e entries) Len() int                  { return len(e) / entrySize }
func (e entries) Less(i, j int) bool        { return bytes.Compare(e.at(i)[:], e.at(j)[:]) < 0 }
func (e entries) Swap(i, j int)             { *e.at(i), *e.at(j) = *e.at(j), *e.at(i) }
