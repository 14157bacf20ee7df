package undo

import (
	"slices"
	"time"

	"lcfs/fs/internal/edits"
	"lcfs/pkg/lcfs"
)

// history answers questions about the edits since the base.
type history struct {
	*moments
	all     []edits.Edit
	ofInode map[lcfs.Ino][]*edits.Edit // see addToInode
	dirsOf  map[lcfs.Ino][]lcfs.Ino    // in which an inode has got or lost names
	inDir   map[lcfs.Ino]map[string][]*edits.Edit
	harmed  map[lcfs.Ino]bool // caches hadWantedNames
	depth   int               // of its calls
	// mustSearch reports whether anything may have changed at or below a live directory.
	mustSearch func(lcfs.Ino) bool
}

func newHistory(m *moments, list []edits.Edit) *history {
	h := &history{moments: m, all: list, ofInode: map[lcfs.Ino][]*edits.Edit{}, dirsOf: map[lcfs.Ino][]lcfs.Ino{},
		inDir: map[lcfs.Ino]map[string][]*edits.Edit{}, harmed: map[lcfs.Ino]bool{}}
	needed := map[int][]lcfs.Ino{}
	for i := range list {
		e := &list[i]
		h.addToInode(e)
		if e.Dir != 0 {
			h.dirsOf[e.Ino] = append(h.dirsOf[e.Ino], e.Dir)
			if h.inDir[e.Dir] == nil {
				h.inDir[e.Dir] = map[string][]*edits.Edit{}
			}
			h.inDir[e.Dir][e.Name] = append(h.inDir[e.Dir][e.Name], e)
		}
		if h.isByCulprit(e) {
			for _, moment := range []int{base, m.momentBefore(e), m.present} {
				needed[moment] = append(needed[moment], e.Ino, e.Dir)
			}
		}
	}
	for moment, inos := range needed {
		m.fetchAttrs(moment, inos)
	}
	return h
}

// addToInode adds an edit to ofInode. An inode may have very many names, so a Link or an Unlink
// replaces the earlier one that findLast need not tell from it.
func (h *history) addToInode(e *edits.Edit) {
	list := h.ofInode[e.Ino]
	if e.Dir != 0 {
		list = slices.DeleteFunc(list, func(old *edits.Edit) bool {
			return old.Kind == e.Kind && h.isByCulprit(old) == h.isByCulprit(e) &&
				asideName.MatchString(old.Name) == asideName.MatchString(e.Name)
		})
	}
	h.ofInode[e.Ino] = append(list, e)
}

func (h *history) isByCulprit(e *edits.Edit) bool {
	return e != nil && slices.Contains(h.Culprit, e.Machine)
}

func (h *history) isByOther(e *edits.Edit) bool { return e != nil && !h.isByCulprit(e) }

// findLast returns an inode's last edit that passes all tests, or nil. Of a Link or an Unlink, the
// tests may ask only for the kind, the culprit, asideName, and a least Order.
func (h *history) findLast(ino lcfs.Ino, tests ...func(*edits.Edit) bool) *edits.Edit {
	for _, e := range slices.Backward(h.ofInode[ino]) {
		if !slices.ContainsFunc(tests, func(passes func(*edits.Edit) bool) bool { return !passes(e) }) {
			return e
		}
	}
	return nil
}

func isKind(k edits.Kind) func(*edits.Edit) bool {
	return func(e *edits.Edit) bool { return e.Kind == k }
}

// inferCreation returns an edit for the creation of an inode, which the masters do not record. The
// edit has no Order.
func (h *history) inferCreation(ino lcfs.Ino) *edits.Edit {
	e := &edits.Edit{Kind: edits.Link, Ino: ino}
	if a := h.attrs[inodeAt{h.present, ino}]; a != nil {
		e.Time = time.Unix(0, a.Btime)
	}
	if h.err == nil {
		e.Machine, h.err = h.Edits.FindCreator(h.ctx, ino)
	}
	return e
}

// isCulpritsOwn reports whether the culprit has created an inode since the base.
func (h *history) isCulpritsOwn(ino lcfs.Ino) bool {
	return h.isByCulprit(h.inferCreation(ino)) && h.isNew(ino)
}

// isSpoiled reports whether the culprit has written a file last.
func (h *history) isSpoiled(ino lcfs.Ino) bool {
	return h.isByCulprit(h.findLast(ino, isKind(edits.Content)))
}

// findGoodVersion returns the newest snapshot before an edit in which the culprit has not made the
// inode's last edit of this kind.
func (h *history) findGoodVersion(kind edits.Kind, before *edits.Edit) (old inodeAt, ok bool) {
	ino := before.Ino
	for moment := h.momentBefore(before); moment >= base; moment-- {
		last := h.findLast(ino, isKind(kind), func(e *edits.Edit) bool { return h.momentBefore(e) < moment })
		bad := h.isByCulprit(last) || last == nil && kind == edits.Content && h.isCulpritsOwn(ino)
		if !bad && h.readAttr(moment, ino) != nil {
			return inodeAt{moment, ino}, true
		}
	}
	return old, false
}

// listLaterWork returns the edits of one kind that other machines have made since a snapshot.
func (h *history) listLaterWork(kind edits.Kind, old inodeAt) (list []*edits.Edit) {
	for _, e := range h.ofInode[old.ino] {
		if e.Kind == kind && h.isByOther(e) && h.momentBefore(e) >= old.moment {
			list = append(list, e)
		}
	}
	return list
}

// guessDirs returns the directories in which an inode may have a name at a moment.
func (h *history) guessDirs(of inodeAt) []lcfs.Ino {
	dirs := slices.Clone(h.dirsOf[of.ino])
	if a := h.readAttr(of.moment, of.ino); a != nil {
		dirs = append(dirs, a.Parent)
	}
	return slices.Compact(dirs)
}
