package diskcache

import (
	"bytes"
	"sync"
	"time"

	"lcfs/pkg/lcfs"
)

const (
	pageSize   = 4096
	maxSurveys = 512             // chunks whose pages a Cache remembers
	surveyLife = 5 * time.Second // after this time, a Cache sees the stores of other mounts
)

// PagesAround returns the range of a chunk's file that n bytes at off occupy on a disk.
func PagesAround(off uint32, n int) lcfs.Range {
	from, end := int64(off)&^(pageSize-1), (int64(off)+int64(n)+pageSize-1)&^(pageSize-1)
	return lcfs.Range{Off: from, Len: end - from}
}

// pageSet has a bit for each page of a chunk's file that holds some bytes.
type pageSet [lcfs.MaxChunkSize / pageSize / 8]byte

func pageNumbers(off uint32, n int) (first, end int) {
	r := PagesAround(off, n)
	return int(r.Off / pageSize), int(min(r.End(), lcfs.MaxChunkSize) / pageSize)
}

func (s *pageSet) add(off uint32, n int) {
	for i, end := pageNumbers(off, n); i < end; i++ {
		s[i/8] |= 1 << (i % 8)
	}
}

// countPages counts the pages of a range that s has, and those that it lacks.
func (s *pageSet) countPages(off uint32, n int) (present, absent int) {
	first, end := pageNumbers(off, n)
	for i := first; i < end; i++ {
		present += int(s[i/8] >> (i % 8) & 1)
	}
	return present, end - first - present
}

// surveys remembers which pages the disk has, so that a miss costs no request. A wrong entry only
// costs time.
type surveys struct {
	mu     sync.Mutex
	chunks map[Name]*survey
}

type survey struct {
	pages    pageSet
	begun    time.Time
	complete bool // the disk has answered
}

// isWorthReading reports whether the disk seems to have blocks of a range. If known is false, the
// caller asks the disk, and calls completeSurvey.
func (s *surveys) isWorthReading(name Name, off uint32, n int) (worth, known bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.chunks[name]
	if c == nil || time.Since(c.begun) > surveyLife {
		if s.chunks == nil || len(s.chunks) >= maxSurveys {
			s.chunks = map[Name]*survey{}
		}
		c = &survey{begun: time.Now()}
		s.chunks[name] = c
	}
	return c.pages.hasBlocks(off, n), c.complete
}

// hasBlocks reports whether a range has more than its outer pages, which neighbours may have
// written.
func (s *pageSet) hasBlocks(off uint32, n int) bool {
	present, absent := s.countPages(off, n)
	return absent == 0 || present > 2
}

// completeSurvey keeps the pages that were written since the survey began.
func (s *surveys) completeSurvey(name Name, found *pageSet) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.chunks[name]; c != nil {
		for i, b := range found {
			c.pages[i] |= b
		}
		c.complete = true
	}
}

func (s *surveys) noteWrite(name Name, off uint32, n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.chunks[name]; c != nil {
		c.pages.add(off, n)
	}
}

// findGaps returns the shortest part of p that has all its gaps; from == end if there is none. A
// gap is at least one block, and ciphertext never has that many zeros in a row.
func findGaps(p []byte) (from, end int) {
	var gap [lcfs.BlockOverhead]byte
	if from = bytes.Index(p, gap[:]); from < 0 {
		return 0, 0
	}
	return from, bytes.LastIndex(p, gap[:]) + len(gap)
}
