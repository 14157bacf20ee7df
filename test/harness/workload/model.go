package workload

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// model is what may be in one program's directory after its mount has died, by what
// docs/reference/semantics.md promises: the changes of names up to some moment, in their order,
// with everything before the last fsync among them; and in each file the bytes that were synced, or
// written since. A file has all bytes that were closed before the last of these changes. For one
// goroutine.
type model struct {
	dir  string           // the program's own
	base map[string]*file // what was there at first; a directory is a nil file
	now  map[string]*file
	ops  []op // since base; the last may be under way
	sure int  // ops[:sure] are durable
	late bool // see Program.Late
}

// op makes a name (from is ""), removes it (to is "") or changes it.
type op struct {
	from, to string
	file     *file
}

// file is a file's content. Nothing is cut off.
type file struct {
	synced []byte
	writes []write // since then, in order; the last may be under way
	// once ops[:whole] are durable all writes are, as the file has replaced another by name; 0: it
	// has not
	whole int
}

type write struct {
	off  int
	data []byte
	// once ops[:closed] are durable the write is, as its file was closed; 0: the file was not
	closed int
}

func newModel(dir string, found map[string][]byte) *model {
	m := &model{dir: dir, base: map[string]*file{}}
	for name, content := range found {
		m.base[name] = nil
		if content != nil {
			m.base[name] = &file{synced: content}
		}
	}
	m.now = maps.Clone(m.base)
	return m
}

func (o op) apply(names map[string]*file) {
	switch {
	case o.from == "":
		names[o.to] = o.file
	case o.to == "":
		delete(names, o.from)
	default:
		for name, f := range maps.Clone(names) {
			if name == o.from || strings.HasPrefix(name, o.from+"/") {
				delete(names, name)
				names[o.to+name[len(o.from):]] = f
			}
		}
	}
}

// notePendingOp notes a change of names that is about to be made.
func (m *model) notePendingOp(o op) {
	m.ops = append(m.ops, o)
	o.apply(m.now)
}

// noteSync notes that an fsync has returned, of f or, if that is nil, of a directory.
func (m *model) noteSync(f *file) {
	m.sure = len(m.ops)
	for _, other := range m.now {
		if other != nil && (other == f || other.whole > 0) {
			*other = file{synced: other.content()}
		}
	}
}

// noteClose notes that a file was closed without an error.
func (m *model) noteClose(f *file) {
	for i := range f.writes {
		if w := &f.writes[i]; w.closed == 0 {
			w.closed = len(m.ops) + 1
		}
	}
}

// withClosedWrites returns f with the writes counted as synced that ops[:durable] must follow.
func (f *file) withClosedWrites(durable int) *file {
	sure := 0
	for sure < len(f.writes) && f.writes[sure].closed > 0 && f.writes[sure].closed <= durable {
		sure++
	}
	closed := file{synced: f.synced, writes: f.writes[:sure]}
	return &file{synced: closed.content(), writes: f.writes[sure:], whole: f.whole}
}

func (f *file) content() []byte {
	p := slices.Clone(f.synced)
	for _, w := range f.writes {
		p = append(p, make([]byte, max(0, w.off+len(w.data)-len(p)))...)
		copy(p[w.off:], w.data)
	}
	return p
}

// checkAfterPowerCut returns why found cannot be what a power cut has left.
func (m *model) checkAfterPowerCut(found map[string][]byte) error {
	names := maps.Clone(m.base)
	for _, o := range m.ops[:m.sure] {
		o.apply(names)
	}
	first := m.compare(found, names, m.sure)
	if first == nil || m.matchesLastChange(names, found) {
		return nil
	}
	for i, o := range m.ops[m.sure:] {
		o.apply(names)
		if m.compare(found, names, m.sure+i+1) == nil || m.matchesLastChange(names, found) {
			return nil
		}
	}
	return fmt.Errorf("with none of the last %d changes of names: %w; with all: %w", len(m.ops)-m.sure, first,
		m.compare(found, names, len(m.ops)))
}

// matchesLastChange reports whether found is names with the last change alone.
func (m *model) matchesLastChange(names map[string]*file, found map[string][]byte) bool {
	if !m.late || len(m.ops) == 0 {
		return false
	}
	names = maps.Clone(names)
	m.ops[len(m.ops)-1].apply(names)
	return m.compare(found, names, len(m.ops)) == nil
}

func (m *model) compare(found map[string][]byte, names map[string]*file, durable int) error {
	for name, f := range names {
		got, ok := found[name]
		if !ok || (f == nil) != (got == nil) {
			return fmt.Errorf("%s is missing, or no longer what it was", name)
		}
		if f != nil {
			if !m.late { // a mount that has lost bytes goes on without them
				f = f.withClosedWrites(durable)
			}
			if err := f.check(got, f.whole > 0 && f.whole <= durable); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
	}
	for name := range found {
		if _, ok := names[name]; !ok {
			return fmt.Errorf("%s is there", name)
		}
	}
	return nil
}

func (f *file) check(got []byte, whole bool) error {
	last := f.content()
	if bytes.Equal(got, last) {
		return nil
	}
	if whole || len(f.writes) == 0 || len(got) < len(f.synced) || len(got) > len(last) {
		return fmt.Errorf("%d bytes, want %d; the first other one is at %d", len(got), len(last), firstDifference(got, last))
	}
	for i, b := range got {
		ok := i < len(f.synced) && b == f.synced[i] || i >= len(f.synced) && b == 0
		for _, w := range f.writes {
			ok = ok || i >= w.off && i < w.off+len(w.data) && b == w.data[i-w.off]
		}
		if !ok {
			return fmt.Errorf("the byte at %d was never written there", i)
		}
	}
	return nil
}

func firstDifference(a, b []byte) int {
	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			return i
		}
	}
	return min(len(a), len(b))
}
