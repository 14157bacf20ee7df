package undo

import (
	"cmp"
	"slices"
	"time"

	"lcfs/fs/internal/edits"
	"lcfs/internal/undoplan"
	"lcfs/pkg/lcfs"
)

// history answers questions about the edits since the base.
type history struct {
	*moments
	loader
	ofInode   map[lcfs.Ino][]*edits.Edit // see addToInode
	dirsOf    map[lcfs.Ino][]lcfs.Ino    // in which an inode has got or lost names
	inDir     map[lcfs.Ino]map[string][]*edits.Edit
	harmed    map[lcfs.Ino]bool   // caches hadWantedNames
	depth     int                 // of its calls
	omissions map[lcfs.Ino]string // caches findOmission
}

func newHistory(m *moments) *history {
	return &history{moments: m, loader: newLoader(), ofInode: map[lcfs.Ino][]*edits.Edit{},
		dirsOf: map[lcfs.Ino][]lcfs.Ino{}, inDir: map[lcfs.Ino]map[string][]*edits.Edit{}, harmed: map[lcfs.Ino]bool{},
		omissions: map[lcfs.Ino]string{}}
}

// addEdits adds the edits of further inodes and directories, and reads the inodes that the culprit
// has changed.
func (h *history) addEdits(list []edits.Edit) {
	var needed []inodeAt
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
		if _, wanted := h.loaded[e.Ino]; h.isByCulprit(e) && (wanted || h.hasAll || h.loaded[e.Dir]) {
			for _, moment := range slices.Compact([]int{base, h.momentBefore(e), h.present}) {
				needed = append(needed, inodeAt{moment, e.Ino}, inodeAt{moment, e.Dir})
			}
		}
	}
	h.fetchAll(needed)
	for i := range list {
		if e := &list[i]; e.OnlyTimes && h.isByCulprit(e) && h.coversUnsavedWork(e) {
			e.Kind = touch
		}
	}
}

// touch is the kind of the culprit's change of an mtime, if a copy from a snapshot would cost
// another machine its work. Otherwise that change counts as one of the content.
const touch = edits.Link + 1

// coversUnsavedWork reports whether another machine has written a file between the last snapshot
// and an edit, and was the last one to do so.
func (h *history) coversUnsavedWork(e *edits.Edit) bool {
	moment := h.momentBefore(e)
	if last := h.findLast(e.Ino, isKind(edits.Content), func(o *edits.Edit) bool {
		return o.Order < e.Order && h.momentBefore(o) == moment
	}); last != nil {
		return h.isByOther(last)
	}
	return h.readAttr(moment, e.Ino) == nil && h.isByOther(h.inferCreation(e.Ino))
}

// addToInode adds an edit to ofInode. An inode may have very many names, so a Link or an Unlink
// replaces the earlier one that findLast need not tell from it.
func (h *history) addToInode(e *edits.Edit) {
	list := h.ofInode[e.Ino]
	if e.Dir != 0 {
		i := slices.IndexFunc(list, func(old *edits.Edit) bool {
			return old.Kind == e.Kind && h.isByCulprit(old) == h.isByCulprit(e) && isAside(old.Name) == isAside(e.Name)
		})
		if i >= 0 && list[i].Order > e.Order {
			return
		} else if i >= 0 {
			list = slices.Delete(list, i, i+1)
		}
	}
	at := len(list)
	for at > 0 && cmp.Or(cmp.Compare(list[at-1].Order, e.Order), cmp.Compare(list[at-1].Kind, e.Kind)) > 0 {
		at--
	}
	h.ofInode[e.Ino] = slices.Insert(list, at, e)
}

func (h *history) isByCulprit(e *edits.Edit) bool {
	return e != nil && slices.Contains(h.Culprit, e.Machine)
}

func (h *history) isByOther(e *edits.Edit) bool { return e != nil && !h.isByCulprit(e) }

// findLast returns an inode's last edit that passes all tests, or nil. Of a Link or an Unlink, the
// tests may ask only for the kind, the culprit, isRename, and a least Order.
func (h *history) findLast(ino lcfs.Ino, tests ...func(*edits.Edit) bool) *edits.Edit {
	for _, e := range slices.Backward(h.listEdits(ino)) {
		if !slices.ContainsFunc(tests, func(passes func(*edits.Edit) bool) bool { return !passes(e) }) {
			return e
		}
	}
	return nil
}

func isKind(k edits.Kind) func(*edits.Edit) bool {
	return func(e *edits.Edit) bool { return e.Kind == k }
}

// isWrite reports whether a Content edit has changed more than the mtime.
func isWrite(e *edits.Edit) bool { return !e.OnlyTimes }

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
		if old = (inodeAt{moment, ino}); !bad && h.readAttr(moment, ino) != nil {
			if first, differs := h.findUnrecordedChange(kind, last, old); differs {
				return first, true
			}
			return old, true
		}
		if !bad && h.faulty[old] == "" { // the inode is younger
			break
		}
	}
	return inodeAt{}, false
}

// listLaterWork returns the edits of one kind that other machines have made since a snapshot.
func (h *history) listLaterWork(kind edits.Kind, old inodeAt) (list []*edits.Edit) {
	for _, e := range h.listEdits(old.ino) {
		if e.Kind == kind && h.isByOther(e) && h.momentBefore(e) >= old.moment {
			list = append(list, e)
		}
	}
	return list
}

// guessDirs returns the directories in which an inode may have a name at a moment.
func (h *history) guessDirs(of inodeAt) []lcfs.Ino {
	dirs := slices.Concat(h.dirsOf[of.ino], h.foundDirs[of])
	if a := h.readAttr(of.moment, of.ino); a != nil {
		dirs = append(dirs, a.Parent)
	}
	return slices.Compact(dirs)
}

// locateOld returns the path of an inode that one of the directories has in a snapshot. The result
// is nil if the mount does not show it.
func (h *history) locateOld(old inodeAt, dirs []lcfs.Ino) *undoplan.File {
	for _, dir := range dirs {
		var names []string
		ino := old.ino
		for ino != h.Top && len(names) <= maxDepth {
			name := h.findOldName(inodeAt{old.moment, ino}, dir)
			if name == "" {
				break
			}
			names, ino, dir = append(names, name), dir, h.readAttr(old.moment, dir).Parent
		}
		if ino == h.Top {
			return &undoplan.File{Snapshot: h.Moments[old.moment].Name, Path: joinBackward(names),
				Version: undoplan.Version{Ino: uint64(old.ino), Ctime: h.readAttr(old.moment, old.ino).Ctime}}
		}
	}
	return nil
}

// findOldName returns the name of an inode in a directory of a snapshot, or "".
func (h *history) findOldName(old inodeAt, dir lcfs.Ino) string {
	var guesses []string
	for _, end := range []int{base, h.present} {
		if l := h.listings[inodeAt{end, dir}]; l != nil && h.isLater(old.moment) {
			guesses = append(guesses, l.nameOf[old.ino])
		}
	}
	for _, e := range h.ofInode[old.ino] {
		if e.Dir == dir && h.isLater(old.moment) {
			guesses = append(guesses, e.Name)
		}
	}
	for _, name := range guesses {
		if name != "" && h.lookUp(old.moment, dir, name).ino == old.ino {
			return name
		}
	}
	return h.listDir(old.moment, dir).nameOf[old.ino]
}
