package logstore

import "cmp"

// EntryID names an entry of the log. Of two logs, the one whose last entry is greater is newer.
type EntryID struct{ Term, Index uint64 }

// Less orders entries by term, and then by index.
func (e EntryID) Less(than EntryID) bool {
	return cmp.Or(cmp.Compare(e.Term, than.Term), cmp.Compare(e.Index, than.Index)) < 0
}

// Newest returns the greater of two entries.
func Newest(a, b EntryID) EntryID {
	if a.Less(b) {
		return b
	}
	return a
}
