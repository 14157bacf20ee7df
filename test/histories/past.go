package histories

import (
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// Past reads the directories of a history in a snapshot. Inodes have the same numbers as in the
// current volume.
type Past interface {
	List(dir int) (map[string]uint64, error)
	Stat(dir int, name string) (unix.Stat_t, error)
	Read(ino uint64, p []byte) (int, error)
}

// snapshot is one that was taken during a history.
type snapshot struct {
	look  func(mount int) (Past, error)
	whole bool  // it has what all mounts had
	event event // the taking, and what a first look has found
}

// takeSnapshot has a snapshot taken and looks at it, from a mount.
func (h *History) takeSnapshot(p *Plan, client, mount int) *snapshot {
	s := &snapshot{event: event{client: client, began: h.now()}}
	s.look, s.whole = p.Snapshot()
	s.event.ended = h.now()
	if s.look == nil {
		return nil
	}
	seen, text := h.readWholeSnapshot(s.look, mount)
	s.event.ops, s.event.text = []op{seen}, "snapshot = "+text
	return s
}

// recordSnapshot notes what a snapshot has, once everybody has finished: that was so at one moment
// of the taking. A second look from another mount must find the same.
func (h *History) recordSnapshot(s *snapshot, mount int) {
	again := event{client: s.event.client, began: h.now(), ops: []op{{verb: never}}}
	_, text := h.readWholeSnapshot(s.look, mount)
	again.ended, again.text = h.now(), "the same snapshot = "+text
	if changed := "snapshot = "+text != s.event.text; changed {
		h.add(s.event)
		h.add(again)
	} else if unread := s.event.ops[0].verb == never; unread ||
		s.whole && !h.hasSuccessiveChanges(s.event.began, s.event.ended) {
		h.add(s.event)
	}
}

// hasSuccessiveChanges reports whether something was changed between two moments after another
// change had returned there. A snapshot may have the later one alone; see doc.go.
func (h *History) hasSuccessiveChanges(began, ended int64) bool {
	first := ended // change to return
	for _, e := range h.events {
		if e.mayChange() && e.ended > began {
			first = min(first, e.ended)
		}
	}
	return slices.ContainsFunc(h.events, func(e event) bool {
		return e.mayChange() && e.began > first && e.began < ended
	})
}

// readWholeSnapshot returns all that a snapshot has, as one op and as text.
func (h *History) readWholeSnapshot(look func(mount int) (Past, error), mount int) (op, string) {
	p, err := look(mount)
	if err != nil {
		return op{verb: never}, err.Error()
	}
	all := op{verb: sameTime}
	var text []string
	for dir, ino := range h.first.dirs {
		seen := op{verb: listed, at: slot(dir * perDir)}
		if dir == 0 || slices.Contains(all.parts[0].names[:], ino) { // else it has been removed
			found, err := p.List(dir)
			if err != nil {
				return op{verb: never}, fmt.Sprint("list ", dir, ": ", err)
			}
			for name, ino := range found {
				seen.names[name[0]-'a'] = id(ino)
			}
		}
		all.parts = append(all.parts, seen)
	}
	for at := range slot(slots) {
		if all.parts[at.dir()].names[int(at)%perDir] == 0 {
			continue
		}
		seen, what, err := readSnapshotEntry(p, at)
		if err != nil {
			return op{verb: never}, fmt.Sprint(at, ": ", err)
		}
		all.parts, text = append(all.parts, seen...), append(text, fmt.Sprint(at, "=", what))
	}
	return all, strings.Join(text, " ")
}

// readSnapshotEntry returns what a snapshot has under a name.
func readSnapshotEntry(p Past, at slot) (seen []op, text string, err error) {
	st, err := p.Stat(at.dir(), at.name())
	if err != nil {
		return nil, "", err
	}
	ino := id(st.Ino)
	seen = []op{{verb: saw, at: at, ino: ino}}
	if st.Mode&unix.S_IFMT == unix.S_IFDIR {
		return append(seen, op{verb: isDir, at: at}), fmt.Sprint(ino, "/"), nil
	}
	content := make([]byte, st.Size)
	n, err := p.Read(st.Ino, content)
	if err != nil {
		return nil, "", err
	}
	seen = append(seen, op{verb: counted, ino: ino, n: int(st.Nlink), size: n})
	for i, b := range content[:n] {
		seen = append(seen, op{verb: read, ino: ino, n: i, value: int(b)})
	}
	return seen, fmt.Sprint(ino, " (", st.Nlink, " names, ", st.Size, " bytes) ", content[:n]), nil
}
