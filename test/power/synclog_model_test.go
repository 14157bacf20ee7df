package power

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// fileModel is the content that a file may have after a power cut: each byte is the confirmed one,
// or that of a later change. A missing byte counts as zero.
type fileModel struct {
	now       []byte
	confirmed []byte
	pending   []fileChange // oldest first; the last one may be under way
	count     int          // of all changes so far
}

// fileChange is a write, or a truncation at off. A hole is a write of zeros.
type fileChange struct {
	off         int
	data        []byte
	isTruncated bool
}

func (c fileChange) apply(content []byte) []byte {
	content = append(content, make([]byte, max(0, c.off+len(c.data)-len(content)))...)
	if c.isTruncated {
		return content[:c.off]
	}
	copy(content[c.off:], c.data)
	return content
}

// canLeave reports whether the change may be the origin of a byte.
func (c fileChange) canLeave(at int, b byte) bool {
	if c.isTruncated {
		return at >= c.off && b == 0
	}
	return at >= c.off && at < c.off+len(c.data) && b == c.data[at-c.off]
}

// add notes a change before its call.
func (f *fileModel) add(c fileChange) {
	f.now, f.pending, f.count = c.apply(f.now), append(f.pending, c), f.count+1
}

// confirm notes that the file's first count changes are durable.
func (f *fileModel) confirm(count int) {
	for f.count-len(f.pending) < count {
		f.confirmed, f.pending = f.pending[0].apply(f.confirmed), f.pending[1:]
	}
}

// check returns why a power cut cannot have left got, if at least count changes were durable.
func (f fileModel) check(got []byte, count int) error {
	f.confirmed = slices.Clone(f.confirmed)
	f.confirm(count)
	if bytes.Equal(got, f.confirmed) {
		return nil
	}
	least, most := len(f.confirmed), len(f.confirmed)
	for _, c := range f.pending {
		if most = max(most, c.off+len(c.data)); c.isTruncated {
			least = min(least, c.off)
		}
	}
	if len(got) < least || len(got) > most {
		return fmt.Errorf("the size is %d, want %d to %d", len(got), least, most)
	}
	want := fileChange{off: len(got), isTruncated: true}.apply(f.confirmed)
	for at, b := range got {
		if b != want[at] && !slices.ContainsFunc(f.pending, func(c fileChange) bool { return c.canLeave(at, b) }) {
			end := min(at+16, len(got))
			return fmt.Errorf("the bytes at %d are %x, want %x or those of %d later changes", at, got[at:end],
				want[at:end], len(f.pending))
		}
	}
	return nil
}

// dirEntry is a file under a name. If the name is durable, so are the file's first whole changes.
type dirEntry struct {
	file  *fileModel
	whole int
}

// dirModel has the states that a directory may have after a power cut. Changes of names become
// durable in their order.
type dirModel struct {
	states []map[string]dirEntry // the confirmed state, and one for each later change
	count  int                   // of all changes so far
}

// newDirModel returns the model of a directory whose files are durable.
func newDirModel(found map[string][]byte) dirModel {
	state := map[string]dirEntry{}
	for name, content := range found {
		state[name] = dirEntry{file: &fileModel{now: content, confirmed: slices.Clone(content)}}
	}
	return dirModel{states: []map[string]dirEntry{state}}
}

func (d *dirModel) now() map[string]dirEntry { return d.states[len(d.states)-1] }

// addState notes a change of names before its call. The caller edits the returned state.
func (d *dirModel) addState() map[string]dirEntry {
	d.states, d.count = append(d.states, maps.Clone(d.now())), d.count+1
	return d.now()
}

// confirm notes that the directory's first count changes are durable.
func (d *dirModel) confirm(count int) {
	d.states = d.states[max(0, len(d.states)-1-(d.count-count)):]
}

// check returns why a power cut cannot have left these files.
func (d *dirModel) check(found map[string][]byte) (all error) {
	for i, state := range d.states {
		err := compareState(state, found)
		if err == nil {
			return nil
		}
		all = errors.Join(all, fmt.Errorf("with %d unconfirmed changes of names: %w", i, err))
	}
	return all
}

func compareState(state map[string]dirEntry, found map[string][]byte) error {
	got, want := slices.Sorted(maps.Keys(found)), slices.Sorted(maps.Keys(state))
	if !slices.Equal(got, want) {
		return fmt.Errorf("the names are %q, want %q", got, want)
	}
	for name, e := range state {
		if err := e.file.check(found[name], e.whole); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}
