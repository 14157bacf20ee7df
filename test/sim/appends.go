package sim

import (
	"errors"
	"fmt"
	"strings"
)

// appendix is a file to whose end all mounts write lines at the same time.
const appendix = "appendix"

// line is one of them. It is in the file once, or never if it was not synced, and behind all that
// its program has written before.
type line struct {
	text   string
	by     *mount
	serial int
	closed bool // its file has been closed since: others see it
	synced bool
}

// addLines appends some lines, or looks whether those of others are there.
func (s *simulation) addLines(w *worker) error {
	if w.rnd.IntN(3) == 0 {
		return s.readLines(w)
	}
	f, err := w.mount.open(appendix, false, true)
	if err != nil {
		return err
	}
	for n := 1 + w.rnd.IntN(3); n > 0 && err == nil; n-- {
		_, err = f.WriteAt([]byte(s.newLine(w)), 0)
	}
	if err == nil && w.rnd.IntN(2) == 0 {
		if err = f.Sync(); err == nil {
			s.forEachLine(func(l *line) { l.synced = l.synced || l.by == w.mount })
		}
	}
	if err = errors.Join(err, f.Close()); err == nil {
		s.forEachLine(func(l *line) { l.closed = l.closed || l.by == w.mount })
	}
	return err
}

func (s *simulation) forEachLine(f func(*line)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.lines {
		f(l)
	}
}

// newLine makes a line that is nowhere else, mostly a short one.
func (s *simulation) newLine(w *worker) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	size := 1 + w.rnd.IntN(200)
	if w.rnd.IntN(10) == 0 {
		size = 1 + w.rnd.IntN(100<<10)
	}
	s.serial++
	text := fmt.Appendf(nil, "%d of %s: ", s.serial, w.ip)
	for range size {
		text = append(text, byte('a'+w.rnd.IntN(26)))
	}
	l := &line{text: string(text) + "\n", by: w.mount, serial: s.serial}
	s.lines = append(s.lines, l)
	return l.text
}

// readLines finds every line of mounts that live and have closed the file.
func (s *simulation) readLines(w *worker) error {
	var want []*line
	s.forEachLine(func(l *line) {
		if l.closed {
			want = append(want, l)
		}
	})
	b, err := w.mount.Read(appendix)
	if err != nil {
		return err
	}
	for _, l := range want {
		if l.by.canFlush() && !strings.Contains(string(b), l.text) {
			s.Errorf("%s does not see line %.20q", w.ip, l.text)
		}
	}
	return nil
}

// checkLines compares the file with the lines that were written to it. A line that is missing now
// must never appear later.
func (s *simulation) checkLines(m *mount) {
	s.Helper()
	b, err := m.Read(appendix)
	must(s.T, err)
	missing := map[string]*line{}
	for _, l := range s.lines {
		missing[l.text] = l
	}
	s.lines = nil
	last := map[*mount]int{}
	for text := range strings.Lines(string(b)) {
		l := missing[text]
		if l == nil {
			s.Fatalf("%s has %d bytes that were written otherwise, twice, or lost before: %.40q", appendix, len(text),
				text)
		}
		if l.serial < last[l.by] {
			s.Errorf("line %d stands behind line %d of the same program", l.serial, last[l.by])
		}
		last[l.by], l.synced = l.serial, true
		delete(missing, text)
		s.lines = append(s.lines, l)
	}
	for _, l := range missing {
		if l.synced {
			s.Errorf("%s has lost %.40q, which was synced", appendix, l.text)
		}
	}
}
