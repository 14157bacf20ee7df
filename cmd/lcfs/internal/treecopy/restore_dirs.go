package treecopy

import (
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/internal/undoplan"
)

// Target is a file or directory in a snapshot, and the place at which it belongs.
type Target struct {
	Now   string // a directory of the present
	Past  string // the same directory in the snapshot, relative to Now
	Below string // the clean path below both; "." is the directory itself
}

// Stat examines the target in the snapshot. It follows no symbolic link.
func (t Target) Stat() (*unix.Stat_t, error) {
	now, err := t.openNow()
	if err != nil {
		return nil, err
	}
	defer now.Close()
	past, err := now.reachDir(filepath.Join(t.Past, filepath.Dir(t.Below)))
	if err != nil {
		return nil, err
	}
	defer past.Close()
	return past.statExisting(filepath.Base(t.Below))
}

func (t Target) openNow() (*Dir, error) {
	f, err := os.OpenFile(t.Now, unix.O_PATH|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	return &Dir{f: f, Path: t.Now}, err
}

func (t Target) findTop() (*dirPair, error) {
	now, err := t.openNow()
	if err != nil {
		return nil, err
	}
	defer now.Close()
	is, err := now.statExisting(".")
	if err != nil {
		return nil, err
	}
	return &dirPair{top: &t, is: inodeOf(is), dir: now}, nil
}

// dirPair leads to a directory in the snapshot, and to the one in its place in the present. It
// keeps neither open, because a plan may have any number of them.
type dirPair struct {
	top   *Target // or else above and name
	above *dirPair
	name  string
	is    inode // of the present; zero while the directory is missing
	dir   *Dir  // of the present, only for paths; it may be closed
	// wasReadOnly means that each comparison gives the directory a mode without u+w back.
	wasReadOnly bool

	asides    map[string]bool     // the taken names that end in a time; nil before reserveAside
	leftovers map[string][]string // the present ones, by the part before the time
}

func (p *dirPair) newSubdir(c *Change) *dirPair {
	sub := &dirPair{above: p, name: c.name, dir: p.dir.newSubdir(c.name, nil)}
	if c.is != nil {
		sub.is = inodeOf(c.is)
	}
	return sub
}

// open opens both directories, for calls that need no right to read them. now is nil if it is
// missing. open fails if another directory has taken the place of one on the way.
func (p *dirPair) open() (past, now *Dir, err error) {
	if p.top != nil {
		if now, err = p.top.openNow(); err != nil {
			return nil, nil, err
		}
		past, err = now.reachDir(p.top.Past)
	} else {
		var pastAbove, nowAbove *Dir
		if pastAbove, nowAbove, err = p.above.open(); err != nil {
			return nil, nil, err
		}
		defer closeDirs(pastAbove, nowAbove)
		if past, err = pastAbove.reachDir(p.name); err == nil && p.is != (inode{}) {
			now, err = nowAbove.reachDir(p.name)
		}
	}
	if err == nil && now != nil {
		var is unix.Stat_t
		if err = unix.Fstat(now.Fd(), &is); err == nil && inodeOf(&is) != p.is {
			err = now.pathError("open", "", ErrChanged)
		}
	}
	if err != nil {
		closeDirs(past, now)
		return nil, nil, err
	}
	return past, now, nil
}

func closeDirs(dirs ...*Dir) {
	for _, dir := range dirs {
		if dir != nil {
			dir.Close()
		}
	}
}

// examine returns a Change without an outcome, for a name of the snapshot.
func (p *dirPair) examine(past, now *Dir, name string) (c *Change, err error) {
	c = &Change{Path: p.dir.path(name), in: p, name: name}
	if c.was, err = past.statExisting(name); err == nil && now != nil {
		c.is, err = now.stat(name)
	}
	return c, err
}

// reserveAside returns a free name under which a file of this directory can be set aside.
func (p *dirPair) reserveAside(name string, now time.Time) string {
	if p.asides == nil {
		p.listAsides()
	}
	aside := undoplan.AsideName(name, now, 0)
	for n := len(p.asides); p.asides[aside]; n++ {
		aside = undoplan.AsideName(name, now, n)
	}
	p.asides[aside] = true
	return aside
}

// listAsides ignores errors: a step that meets a taken name fails, and overwrites nothing.
func (p *dirPair) listAsides() {
	p.asides, p.leftovers = map[string]bool{}, map[string][]string{}
	past, now, _ := p.open()
	defer closeDirs(past, now)
	if now == nil {
		return
	}
	old, _ := past.Names()
	names, _ := now.Names()
	for i, name := range slices.Concat(old, names) { // a name of the snapshot is no leftover
		if stem, stamp := undoplan.CutStamp(name); stamp != "" && !p.asides[name] {
			if p.asides[name] = true; i >= len(old) {
				p.leftovers[stem] = append(p.leftovers[stem], name)
			}
		}
	}
}
