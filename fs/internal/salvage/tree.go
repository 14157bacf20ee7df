package salvage

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// Names that people find in lost+found.
const (
	ListName = "undone.txt" // in the directory of each incident
	// Unfinished ends the name of a directory that is still being written, or whose mount has died.
	Unfinished = ".unfinished"

	lostFound = "lost+found"
)

// HomeName returns candidate i, from 1 on, for the name of lost+found in the volume's root. A mount
// uses the first candidate that is free or a directory.
func HomeName(i int) string {
	if i == 1 {
		return lostFound
	}
	return fmt.Sprintf("%s.%d", lostFound, i)
}

const (
	notesName = "missing.txt"
	groupSize = 100 // names in one command
)

// node is a name in the directory of an incident.
type node struct {
	name  string
	rec   meta.Inode // the record that the new inode imitates
	inode *inode     // nil: a directory that only leads to other nodes
	up    *node
	below []*node
	named map[string]*node

	id // of a directory, as the last try has found it
}

// id identifies a created inode. ino 0 means that the inode is not created yet.
type id struct {
	ino lcfs.Ino
	fid lcfs.FID
}

func idOf(n *metadata.Node) id { return id{n.Rec.Ino, n.Rec.FID} }

// addChild adds a child under name, with a suffix if the name is taken.
func (at *node) addChild(name string, rec meta.Inode, r *inode) *node {
	c := &node{rec: rec, inode: r, up: at, named: map[string]*node{}}
	c.takeFreeName(name)
	if at.below = append(at.below, c); r != nil {
		r.nodes = append(r.nodes, c)
	}
	return c
}

// takeFreeName names a node, with a suffix if the plan has used the name.
func (c *node) takeFreeName(name string) {
	c.name = name
	for i := 2; c.up.named[c.name] != nil; i++ {
		suffix := fmt.Sprintf("~%d", i)
		c.name = name[:min(len(name), lcfs.MaxName-len(suffix))] + suffix
	}
	c.up.named[c.name] = c
}

// resolveName returns the node's directory, and the inode under its name or nil. If that inode does
// not fit, it is a user's, and the node takes another name.
func (c *node) resolveName(tx *metadata.Tx, fits func(*meta.Inode) bool) (dir, n *metadata.Node, err error) {
	for ; ; c.takeFreeName(c.name) {
		if dir, n, err = tx.Resolve(c.up.ino, c.name); err == nil && dir.Rec.Nlink == 0 {
			err = &lcfs.Error{Op: saving, Kind: lcfs.Stale, Ino: c.up.ino}
		}
		if err != nil || n == nil || fits(&n.Rec) {
			return dir, n, err
		}
	}
}

// isPending reports whether an inode at or below the node is not saved yet.
func (c *node) isPending() bool {
	return c.inode != nil && !c.inode.filled || slices.ContainsFunc(c.below, (*node).isPending)
}

// privateRecord returns the record of a directory or file that only the mount's user may access.
func (c *Config) privateRecord(w *incident, kind uint32) meta.Inode {
	now := w.at.UnixNano()
	return meta.Inode{Mode: kind | 0o700, UID: c.UID, GID: c.GID, Atime: now, Mtime: now, Btime: now}
}

// isOwnerOf reports whether an inode appears as that of the mount's user.
func (c *Config) isOwnerOf(rec *meta.Inode) bool {
	return rec.UID == c.UID || c.UID == metadata.OwnerOfDir
}

// buildTree builds the tree of names, with each inode under its former paths.
func (k *Salvager) buildTree(ctx context.Context, w *incident, p *plan) error {
	p.root = &node{named: map[string]*node{}}
	for _, r := range p.inodes {
		paths, err := k.pathsOfInode(ctx, p, r.Seen)
		if err != nil {
			return err
		}
		if len(paths) == 0 {
			paths = []string{fmt.Sprint("without-a-known-name-", r.Rec.Ino)}
		}
		if r.Rec.IsDir() {
			paths = paths[:1]
		}
		for _, path := range paths {
			r.at = append(r.at, k.addToTree(w, p.root, path, r))
		}
	}
	return nil
}

// addToTree adds an inode and the directories above it to the tree, and returns the path that the
// inode got.
func (k *Salvager) addToTree(w *incident, at *node, path string, r *inode) string {
	var way []string
	parts := strings.Split(path, "/")
	for i, part := range parts[:len(parts)-1] {
		next := at.named[part]
		if next == nil || !next.rec.IsDir() {
			rec, known := w.Dirs[strings.Join(parts[:i+1], "/")]
			if !known {
				rec = k.cfg.privateRecord(w, meta.TypeDir)
			}
			next = at.addChild(part, rec, nil)
		}
		at, way = next, append(way, next.name)
	}
	last := parts[len(parts)-1]
	if there := at.named[last]; there != nil && there.inode == nil && there.rec.IsDir() && r.Rec.IsDir() {
		there.inode, there.rec = r, r.Rec
	} else {
		last = at.addChild(last, r.Rec, r).name
	}
	return strings.Join(append(way, last), "/")
}

// carryOutPlan carries out the plan. After an error, another call continues the work.
func (k *Salvager) carryOutPlan(ctx context.Context, w *incident) error {
	p := w.plan
	if p.list == nil {
		p.list = k.addTextFile(w, ListName, k.formatList(w))
	}
	if err := k.savePending(ctx, w); err != nil {
		return err
	}
	if text := p.missingText(); len(text) > 0 && p.notes == nil {
		p.notes = k.addTextFile(w, notesName, text)
		if err := k.savePending(ctx, w); err != nil {
			return err
		}
	}
	if err := k.restoreDirTimes(ctx, p.root); err != nil {
		return err
	}
	return k.markFinished(ctx, p)
}

// savePending saves the inodes that earlier tries have left. It finds their directories by name,
// and creates them again if a user has moved or removed them.
func (k *Salvager) savePending(ctx context.Context, w *incident) (failed error) {
	p := w.plan
	if !p.root.isPending() {
		return nil
	}
	if err := k.ensureIncidentDir(ctx, w); err != nil {
		return err
	}
	if err := k.createDirs(ctx, p.root); err != nil {
		return err
	}
	pending := slices.DeleteFunc(p.listInodes(), func(r *inode) bool { return r.filled })
	for group := range slices.Chunk(pending, groupSize) {
		failed = cmp.Or(failed, k.saveInodes(ctx, w, group))
	}
	return failed
}

// listInodes returns a new list of the plan's inodes and text files. p may be nil.
func (p *plan) listInodes() []*inode {
	if p == nil {
		return nil
	}
	return slices.DeleteFunc(append([]*inode{p.list, p.notes}, p.inodes...), func(r *inode) bool { return r == nil })
}

// ensureIncidentDir creates the incident's directory, unless that of the last try is in its place.
// A new directory gets the text files again, and all files if the local disk still has them.
func (k *Salvager) ensureIncidentDir(ctx context.Context, w *incident) error {
	p := w.plan
	if p.root.ino != 0 {
		stands := false
		err := k.db.View(ctx, func(tx *metadata.Tx) error {
			_, n, err := tx.Resolve(p.home, p.name+Unfinished)
			stands = n != nil && idOf(n) == p.root.id
			return err
		})
		if stands || ignoreGone(err) != nil {
			return err
		}
		p.root.id = id{}
		for _, r := range p.listInodes() {
			r.filled = r.filled && r.text == nil && !w.fromDisk
		}
	}
	return k.createIncidentDir(ctx, w)
}

// addTextFile adds a text file for people to the plan.
func (k *Salvager) addTextFile(w *incident, name string, text []byte) *inode {
	r := &inode{Seen: metadata.Seen{Rec: k.cfg.privateRecord(w, meta.TypeFile)}, text: text}
	r.Rec.Mode &^= 0o100
	w.plan.root.addChild(name, r.Rec, r)
	return r
}

// createIncidentDir creates the incident's directory, and lost+found if necessary.
func (k *Salvager) createIncidentDir(ctx context.Context, w *incident) error {
	p := w.plan
	home := ""
	for i := 1; home == ""; i++ {
		home = HomeName(i)
		err := k.db.ChangeAndWait(ctx, func(tx *metadata.Tx) error {
			n, err := findOrCreateDir(tx, tx.RootIno(), home, k.cfg.privateRecord(w, meta.TypeDir))
			if err != nil {
				return err
			}
			if !k.cfg.isOwnerOf(&n.Rec) && n.Rec.Mode&0o011 != 0o011 {
				// both users must reach their directories, which stay closed
				tx.Edit(n).Mode |= 0o011
			}
			p.home = n.Rec.Ino
			return nil
		})
		if lcfs.KindOf(err) == lcfs.NotDir {
			home = "" // a file has this name
		} else if err != nil {
			return err
		}
	}
	name := fmt.Sprintf("%s-%s", plainHostName(k.cfg.Host), w.at.Format("2006-01-02-150405"))
	rec := k.cfg.privateRecord(w, meta.TypeDir)
	rec.Btime = k.markOfPlan(w)
	for i := 1; p.root.ino == 0; i++ {
		if p.name = name; i > 1 {
			p.name = fmt.Sprintf("%s-%d", name, i)
		}
		err := k.db.ChangeAndWait(ctx, func(tx *metadata.Tx) (err error) {
			p.root.id, err = k.createDirIfFree(tx, w, rec)
			return err
		})
		if err != nil {
			p.root.id = id{}
			return err
		}
	}
	p.dir = home + "/" + p.name
	return nil
}

// markOfPlan returns the birth time of an incident's directory. Its nanoseconds are a checksum of
// the incident's time and of undone.txt, by which a later mount with the same plan finds it.
func (k *Salvager) markOfPlan(w *incident) int64 {
	sum := crc32.ChecksumIEEE(fmt.Append(k.formatList(w), w.at.UnixNano()))
	return w.at.Truncate(time.Second).UnixNano() + int64(sum)%int64(time.Second)
}

// createDirIfFree creates the incident's directory like rec if its name is free, or finds the one
// that an earlier try has begun.
func (k *Salvager) createDirIfFree(tx *metadata.Tx, w *incident, rec meta.Inode) (id, error) {
	p := w.plan
	_, done, err := tx.Resolve(p.home, p.name)
	if err != nil {
		return id{}, err
	}
	_, old, err := tx.Resolve(p.home, p.name+Unfinished)
	if err != nil {
		return id{}, err
	}
	if old != nil && p.tried[old.Rec.FID] { // created by a try with unknown outcome
		return idOf(old), nil
	}
	isOfSamePlan := old != nil && old.Rec.Btime == rec.Btime && k.cfg.isOwnerOf(&old.Rec)
	if isOfSamePlan && done == nil && w.fromDisk {
		return idOf(old), nil
	}
	if done != nil || old != nil {
		return id{}, nil
	}
	n, err := findOrCreateDir(tx, p.home, p.name+Unfinished, rec)
	if err != nil {
		return id{}, err
	}
	p.tried[n.Rec.FID] = true
	return idOf(n), nil
}

// IsPlainName reports whether a name has only harmless characters, like the names that mounts
// create in lost+found.
func IsPlainName(name string) bool { return !strings.ContainsFunc(name, isUnsafeRune) }

func isUnsafeRune(r rune) bool {
	return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && r != '-' && r != '.' && r != '_'
}

// plainHostName turns a host name into a name that IsPlainName accepts.
func plainHostName(host string) string {
	host = strings.Map(func(r rune) rune {
		if isUnsafeRune(r) {
			return '_'
		}
		return r
	}, host)
	return cmp.Or(strings.TrimLeft(host[:min(len(host), 64)], ".-"), "mount")
}

// findOrCreateDir finds or creates a directory. Kind NotDir if another inode has the name.
func findOrCreateDir(tx *metadata.Tx, parent lcfs.Ino, name string, rec meta.Inode) (*metadata.Node, error) {
	dir, n, err := tx.Resolve(parent, name)
	if err != nil || n != nil && n.Rec.IsDir() {
		return n, err
	}
	if n != nil {
		return nil, &lcfs.Error{Op: "make directory", Kind: lcfs.NotDir, Ino: n.Rec.Ino}
	}
	if err := tx.Reserve(); err != nil {
		return nil, err
	}
	n = tx.New(dir, rec)
	ops.Touch(tx, dir, tx.Now(dir))
	return n, tx.Link(dir, name, n)
}

// createDirs finds or creates the directories below at that have pending inodes.
func (k *Salvager) createDirs(ctx context.Context, at *node) error {
	dirs := slices.DeleteFunc(slices.Clone(at.below), func(c *node) bool { return !c.rec.IsDir() || !c.isPending() })
	for group := range slices.Chunk(dirs, groupSize) {
		var made []id
		err := k.db.ChangeAndWait(ctx, func(tx *metadata.Tx) (err error) {
			made, err = createGroup(tx, group)
			return err
		})
		if err != nil {
			return err
		}
		for i, c := range group {
			if c.id = made[i]; c.inode != nil && c.inode.id != c.id {
				c.inode.id, c.inode.filled = c.id, false
			}
		}
	}
	for _, c := range dirs {
		if err := k.createDirs(ctx, c); err != nil {
			return err
		}
	}
	return nil
}

// createGroup finds or creates some directories that have the same parent.
func createGroup(tx *metadata.Tx, group []*node) (made []id, err error) {
	var dir *metadata.Node
	there := make([]*metadata.Node, len(group))
	for i, c := range group {
		if dir, there[i], err = c.resolveName(tx, (*meta.Inode).IsDir); err != nil {
			return nil, err
		}
	}
	if err := tx.ReserveSome(uint64(len(group))); err != nil {
		return nil, err
	}
	for i, n := range there {
		if n == nil {
			n = tx.New(dir, newRecordLike(&group[i].rec))
			ops.Touch(tx, dir, tx.Now(dir))
			if err := tx.Link(dir, group[i].name, n); err != nil {
				return nil, err
			}
		}
		made = append(made, idOf(n))
	}
	return made, nil
}

// newRecordLike returns the record for a new inode that imitates an old one.
func newRecordLike(old *meta.Inode) meta.Inode {
	n := meta.Inode{Mode: old.Mode, UID: old.UID, GID: old.GID, Rdev: old.Rdev, Atime: old.Atime, Mtime: old.Mtime,
		Ctime: old.Ctime, Btime: old.Btime,
		Flags: old.Flags & (metadata.FlagACL | metadata.FlagDefaultACL)}
	if n.IsDir() {
		n.Mtime++ // until restoreDirTimes, so that the kernel notices the new names
	} else {
		n.Size = old.Size
	}
	if n.IsFile() {
		n.Flags |= metadata.FlagHoles
	}
	return n
}

// restoreDirTimes restores the original times of the directories below at.
func (k *Salvager) restoreDirTimes(ctx context.Context, at *node) error {
	for _, c := range at.below {
		if !c.rec.IsDir() {
			continue
		}
		if err := k.restoreDirTimes(ctx, c); err != nil {
			return err
		}
		err := k.db.ChangeAndWait(ctx, func(tx *metadata.Tx) error {
			_, n, err := tx.Resolve(at.ino, c.name)
			if n != nil && idOf(n) == c.id { // otherwise a user has moved or removed it
				rec := tx.Edit(n)
				rec.Mtime, rec.Atime = c.rec.Mtime, c.rec.Atime
			}
			return err
		})
		if ignoreGone(err) != nil {
			return err
		}
	}
	return nil
}

// markFinished removes the suffix ".unfinished".
func (k *Salvager) markFinished(ctx context.Context, p *plan) error {
	err := k.db.ChangeAndWait(ctx, func(tx *metadata.Tx) error {
		n, _, err := ops.Move(tx, p.home, p.name+Unfinished, p.home, p.name, ops.RenameNoReplace)
		if kind := lcfs.KindOf(err); kind == lcfs.NotFound || kind == lcfs.Exist {
			return nil // an earlier try has renamed the directory, or a user has changed the names
		}
		if err == nil {
			ops.Touch(tx, n, tx.Now(n))
		}
		return err
	})
	return ignoreGone(err)
}
