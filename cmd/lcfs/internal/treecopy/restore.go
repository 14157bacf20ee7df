package treecopy

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/internal/undoplan"
	"lcfs/pkg/fault"
)

// Outcome is the action that a Restorer takes for a name.
type Outcome int

// The outcomes. A Restorer never deletes or overwrites a file.
const (
	Back      Outcome = iota // the file is missing and comes back; a directory, with its content
	Replaced                 // the present file is another one, and is set aside
	Permitted                // the file gets its owner, mode and extended attributes back
	SetAside                 // the snapshot lacks the name
)

// Restorer restores files from a snapshot. Compare makes a plan, Run carries it out, and a second
// Compare proves the result. If the process is killed, the next one resumes the work.
type Restorer struct {
	*Copier
	SetsAside bool       // also the names that the snapshot lacks
	Now       time.Time  // for the names of the files that are set aside
	Fault     *fault.Set // the process can die at the points of an Undoer

	equal map[[2]version]bool // the pairs of files that were read, and had the same bytes
}

// Plan lists the differences between the present and a snapshot.
type Plan struct {
	Changes   []*Change
	Newer     []string // the paths that the snapshot lacks, unless the plan sets them aside
	Unchanged int      // files that are as in the snapshot, without directories
	// Uncompared has only Path and Reason. It omits the projects that the snapshot lacks.
	Uncompared []*Change

	parents []*Change           // the missing directories above the targets, outermost first
	keepers map[inode]firstCopy // by a snapshot's file with several names: the file for them all
	// earlier has the names with the right content in another inode, as after an earlier run.
	earlier map[*dirPair][]string
}

// Change is a name that differs from the snapshot.
type Change struct {
	Outcome
	Path   string
	Reason string // one of the differences
	Aside  string // the new name of the present file, for Replaced and SetAside

	in      *dirPair
	name    string
	was, is *unix.Stat_t // nil: the name is free at that moment
	makes   *dirPair     // for a missing parent
}

// comparison is the state of one call of Compare.
type comparison struct {
	*Restorer
	Plan
	last    []*Change // permissions that would forbid the other changes
	above   map[Target]*dirPair
	claimed map[inode]inode // by a present file with several names: its file in the snapshot
	copies  []*Change       // the content is right, but the file is not the original, and has links
}

// Compare compares the targets with the snapshot, and changes nothing. No target may lie below
// another one. Files that cannot be compared go to Failed. Once ctx ends, the plan is incomplete.
func (r *Restorer) Compare(ctx context.Context, targets []Target) *Plan {
	c := &comparison{Restorer: r, above: map[Target]*dirPair{}, claimed: map[inode]inode{}}
	c.keepers, c.earlier = map[inode]firstCopy{}, map[*dirPair][]string{}
	for _, t := range targets {
		if err := c.compareTarget(ctx, t); err != nil {
			c.skipPath(filepath.Join(t.Now, t.Below), err)
		}
	}
	for _, change := range c.copies { // after the originals, which may have names elsewhere
		c.compareLinks(change)
	}
	c.Changes = append(c.Changes, c.last...)
	for _, change := range slices.Concat(c.parents, c.Changes) {
		if change.Outcome == Replaced || change.Outcome == SetAside || change.makes != nil {
			change.Aside = change.in.reserveAside(change.name, r.Now)
		}
	}
	return &c.Plan
}

func (c *comparison) skipPath(path string, err error) {
	if c.Failed(err); !errors.Is(err, ErrLacking) {
		c.Uncompared = append(c.Uncompared, &Change{Path: path, Reason: err.Error()})
	}
}

func (c *comparison) compareTarget(ctx context.Context, t Target) error {
	in, err := c.findParent(t)
	if err != nil {
		return err
	}
	past, now, err := in.open()
	if err != nil {
		return err
	}
	defer closeDirs(past, now)
	return c.compareName(ctx, in, past, now, filepath.Base(t.Below))
}

// findParent returns the directory that has a target's name, and plans to make it if it is missing.
func (c *comparison) findParent(t Target) (*dirPair, error) {
	t.Below = filepath.Dir(t.Below)
	if p := c.above[t]; p != nil {
		return p, nil
	}
	if t.Below == "." {
		p, err := t.findTop()
		c.above[t] = p
		return p, err
	}
	in, err := c.findParent(t)
	if err != nil {
		return nil, err
	}
	past, now, err := in.open()
	if err != nil {
		return nil, err
	}
	defer closeDirs(past, now)
	change, err := in.examine(past, now, filepath.Base(t.Below))
	if err != nil {
		return nil, err
	}
	p := in.newSubdir(change)
	if change.is == nil {
		change.makes, c.parents = p, append(c.parents, change)
	} else if change.isCovered(now) {
		return nil, now.pathError("compare", change.name, errCovered)
	} else if !isDir(change.is) {
		return nil, fmt.Errorf("%s is no directory any more: restore it as a whole, or move it away", change.Path)
	}
	c.above[t] = p
	return p, nil
}

var errCovered = errors.New("a mount covers it; unmount that, or restore the paths beside it")

// isCovered reports whether a mount shows another file under the name, which exists in now. A bind
// mount may have the device of now.
func (c *Change) isCovered(now *Dir) bool {
	return c.is.Dev != c.in.is.dev || c.name != "." && !isOriginal(c.was, c.is) && isMountRoot(now.Fd(), c.name)
}

func isDir(st *unix.Stat_t) bool { return st != nil && st.Mode&unix.S_IFMT == unix.S_IFDIR }

func inodeOf(st *unix.Stat_t) inode { return inode{st.Dev, st.Ino} }

// compareName compares a name of the snapshot with the present. now is nil if it is missing.
func (c *comparison) compareName(ctx context.Context, in *dirPair, past, now *Dir, name string) error {
	change, err := in.examine(past, now, name)
	if err != nil {
		return err
	}
	from, is := change.findFiles(past, now)
	if isDir(change.was) && isDir(change.is) {
		return c.compareDirs(ctx, change, from, is)
	}
	if change.is != nil && change.isCovered(now) {
		return now.pathError("compare", name, errCovered)
	}
	if isDir(change.was) {
		dir, err := past.Dir(name) // an empty directory would pass for its copy
		if err != nil {
			return err
		}
		dir.Close()
	}
	if change.is == nil {
		c.addChange(change, Back, "it is missing")
	} else if reason := c.compareContent(ctx, from, is); reason != "" {
		c.addChange(change, Replaced, reason)
	} else if change.Reason, err = comparePermissions(from, is); err != nil {
		return err
	} else if !isOriginal(from.Stat_t, is.Stat_t) && (from.Nlink > 1 || is.Nlink > 1) {
		c.copies = append(c.copies, change)
	} else {
		c.compareLinks(change)
	}
	return nil
}

func (c *comparison) addChange(change *Change, o Outcome, reason string) {
	change.Outcome, change.Reason = o, reason
	c.Changes = append(c.Changes, change)
}

// compareLinks judges a file with the right content. Names must share a file exactly if they did in
// the snapshot, so the first name decides which present file stands for the snapshot's.
func (c *comparison) compareLinks(change *Change) {
	was, is := inodeOf(change.was), inodeOf(change.is)
	keeper, isKept := c.keepers[was]
	owner, isClaimed := c.claimed[is]
	switch {
	case isKept && keeper.is != is:
		c.addChange(change, Replaced, "it was a hard link to "+keeper.path)
		return
	case isClaimed && owner != was:
		c.addChange(change, Replaced, "it has become a hard link to another file")
		return
	case change.Reason == "":
		c.Unchanged++
	case !isOriginal(change.was, change.is) && change.is.Nlink > change.was.Nlink:
		c.addChange(change, Replaced, change.Reason) // the permissions are also those of another file
		return
	default:
		c.addChange(change, Permitted, change.Reason)
	}
	if !isOriginal(change.was, change.is) {
		c.earlier[change.in] = append(c.earlier[change.in], change.name)
	}
	if change.is.Nlink > 1 {
		c.claimed[is] = was
	}
	if change.was.Nlink > 1 && !isKept {
		c.keepers[was] = locateCopy(is, change.in.dir, change.name)
	}
}

// compareDirs compares a directory that exists at both moments, and all below it.
func (c *comparison) compareDirs(ctx context.Context, change *Change, from, is sourceFile) (err error) {
	past, err := from.dir.openExpectedDir(from.name, from.Stat_t)
	if err != nil {
		return err
	}
	defer past.Close()
	old, err := past.listNames()
	if err != nil {
		return err
	}
	if change.isCovered(is.dir) {
		if len(old) == 0 {
			return nil
		}
		return is.dir.pathError("compare", is.name, errCovered)
	}
	if from.Mode&0o500 == 0o500 && isClosedToOwner(is) {
		c.addChange(change, Permitted, "its mode hides its files from this run; 'chmod -R u+rX' shows them")
		return nil
	}
	now, err := is.dir.openExpectedDir(is.name, is.Stat_t)
	if err != nil {
		return err
	}
	defer now.Close()
	if change.Reason, err = comparePermissions(from, is); err != nil {
		return err
	}
	// A directory that was closed is closed again before its files come back.
	if change.Outcome = Permitted; change.Reason != "" && from.Mode&0o700 == 0o700 {
		c.Changes = append(c.Changes, change)
	} else if change.Reason != "" {
		defer func() { c.last = append(c.last, change) }()
	}
	in := change.in.newSubdir(change)
	in.dir, in.wasReadOnly = now, from.Mode&0o200 == 0
	slices.Sort(old)
	if err := c.findNewer(in, now, old); err != nil {
		return err
	}
	for i := 0; i < len(old) && ctx.Err() == nil; i++ {
		if err := c.compareName(ctx, in, past, now, old[i]); err != nil {
			c.skipPath(now.path(old[i]), err)
		}
	}
	return nil
}

// isClosedToOwner reports whether this user owns a directory, but may not list or search it.
func isClosedToOwner(f sourceFile) bool {
	return f.Mode&0o500 != 0o500 && int(f.Uid) == os.Geteuid() &&
		unix.Access(f.dir.procPath(f.name), unix.R_OK|unix.X_OK) != nil
}

// findNewer finds the names that are neither in the sorted list old, nor set aside. They go first,
// so that a killed run leaves no old database beside a new journal.
func (c *comparison) findNewer(in *dirPair, now *Dir, old []string) error {
	names, err := now.listNames()
	if err != nil {
		return err
	}
	slices.Sort(names)
	for _, name := range names {
		_, stamp := undoplan.CutStamp(name)
		if _, found := slices.BinarySearch(old, name); found || stamp != "" {
			continue
		}
		if !c.SetsAside {
			c.Newer = append(c.Newer, now.path(name))
		} else if is, err := now.stat(name); err != nil {
			return err
		} else if is != nil {
			c.addChange(&Change{Path: now.path(name), in: in, name: name, is: is}, SetAside, "the snapshot lacks it")
		}
	}
	return nil
}

func (c *Change) findFiles(past, now *Dir) (from, is sourceFile) {
	return sourceFile{dir: past, name: c.name, Stat_t: c.was}, sourceFile{dir: now, name: c.name, Stat_t: c.is}
}
