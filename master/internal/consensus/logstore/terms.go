package logstore

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sort"

	"lcfs/pkg/lcfs"
)

// The file "terms" records the terms of the entries that the log has dropped after snapshots. With
// it, a master that was away for longer than its peers keep their logs can find out whether they
// had the same entries. If the file has no range for an entry, as after a snapshot from a leader,
// the term is unknown.
//
//	 0  8  "lcfs-trm"
//	 8  4  version, 1
//	12  …  ranges, in order: term, first and last index, 8 bytes each
//	 …  4  CRC-32C of the bytes before
const (
	termsName     = "terms"
	termsHead     = "lcfs-trm\x00\x00\x00\x01"
	termsSize     = 3 * 8
	maxTermRanges = 1 << 16 // the newest ranges that are kept
	maxTermsBytes = maxTermRanges * termsSize
	termsTrailer  = 4
)

// termRange is a run of entries with the same term.
type termRange struct{ term, first, last uint64 }

// recordDroppedTerms records the terms of entries that the log is about to drop. The caller holds
// write.
func (l *Store) recordDroppedTerms(first, last uint64) error {
	terms := slices.Clone(l.dropped)
	for first <= last {
		e, err := l.IDAt(first)
		if err != nil || e.Term == 0 {
			return err
		}
		same := sort.Search(int(last-first), func(i int) bool {
			var next EntryID
			if err == nil {
				next, err = l.IDAt(first + 1 + uint64(i))
			}
			return next.Term != e.Term
		})
		if err != nil {
			return err
		}
		end := first + uint64(same)
		if n := len(terms); n > 0 && terms[n-1].term == e.Term && terms[n-1].last+1 == first {
			terms[n-1].last = end
		} else {
			terms = append(terms, termRange{e.Term, first, end})
		}
		first = end + 1
	}
	terms = terms[max(0, len(terms)-maxTermRanges):]
	l.mu.Lock()
	l.dropped = terms
	l.mu.Unlock()
	// go on without space: dropping the entries makes room
	if err := l.saveTerms(terms); lcfs.KindOf(err) != lcfs.NoSpace {
		return err
	}
	return nil
}

// droppedTerm returns the term of an entry that the log has dropped, or 0 if it is unknown.
func (l *Store) droppedTerm(index uint64) uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	i := sort.Search(len(l.dropped), func(i int) bool { return l.dropped[i].last >= index })
	if i == len(l.dropped) || l.dropped[i].first > index {
		return 0
	}
	return l.dropped[i].term
}

func (l *Store) saveTerms(terms []termRange) error {
	b := []byte(termsHead)
	for _, t := range terms {
		b = binary.BigEndian.AppendUint64(b, t.term)
		b = binary.BigEndian.AppendUint64(b, t.first)
		b = binary.BigEndian.AppendUint64(b, t.last)
	}
	b = binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
	path := filepath.Join(l.cfg.Dir, termsName)
	f, err := l.cfg.FS.OpenFile(path+".new", os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return lcfs.E("keep terms", lcfs.KindOf(err), err)
	}
	if _, err = f.WriteAt(b, 0); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = l.cfg.FS.Rename(path+".new", path)
	}
	if err != nil {
		return lcfs.E("keep terms", lcfs.KindOf(err), err)
	}
	return nil
}

// loadTerms reads the file. A damaged file counts as empty: no entry depends on it.
func (l *Store) loadTerms() error {
	f, err := l.cfg.FS.OpenFile(filepath.Join(l.cfg.Dir, termsName), os.O_RDWR, 0)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return lcfs.E("open log", lcfs.KindOf(err), err)
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil || size > maxTermsBytes+int64(len(termsHead)+termsTrailer) {
		return err
	}
	b := make([]byte, size)
	if _, err := f.ReadAt(b, 0); err != nil && err != io.EOF {
		return lcfs.E("open log", lcfs.KindOf(err), err)
	}
	l.dropped = parseTerms(b)
	return nil
}

func parseTerms(b []byte) (terms []termRange) {
	rest := len(b) - len(termsHead) - termsTrailer
	if rest < 0 || rest%termsSize != 0 || string(b[:len(termsHead)]) != termsHead ||
		binary.BigEndian.Uint32(b[len(b)-termsTrailer:]) != crc32.Checksum(b[:len(b)-termsTrailer], castagnoli) {
		return nil
	}
	for b = b[len(termsHead):]; len(b) > termsTrailer; b = b[termsSize:] {
		terms = append(terms, termRange{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:]),
			binary.BigEndian.Uint64(b[16:])})
	}
	return terms
}
