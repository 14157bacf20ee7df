package undo

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"lcfs/fs/internal/aside"
	"lcfs/fs/internal/diff"
	"lcfs/fs/internal/edits"
	"lcfs/fs/internal/ops"
	"lcfs/internal/undoplan"
	"lcfs/internal/when"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// Config holds the arguments of MakePlan.
type Config struct {
	Moments  []Moment // the base, all later snapshots, and the present
	Edits    *edits.Reader
	Machines edits.Machines
	Culprit  []edits.MachineID
	Top      lcfs.Ino // the directory that the mount shows
	Path     string   // below Top; it need not exist any more
	Now      time.Time
	Whole    bool // Top is the volume's root
	IsPerson bool // the mount can set no owner, and no set-ID bit on a regular file

	// In these functions, the snapshot 0 is the present. The planner keeps no result of Open, so
	// that only the snapshots in use take memory.
	Open func(ctx context.Context, snapshot uint64) (Tree, error)
	// PlanSearch finds the differences between two snapshots below a directory.
	PlanSearch func(ctx context.Context, from, to uint64, below ...lcfs.Ino) (diff.Search, error)
	// FindDirs returns the directories in which inodes have names in a snapshot.
	FindDirs func(ctx context.Context, snapshot uint64, inos []lcfs.Ino) (map[lcfs.Ino][]lcfs.Ino, error)
	// CheckNames fails with Kind AccessDenied if a snapshot lacks the names in a directory.
	CheckNames func(ctx context.Context, snapshot uint64, dir lcfs.Ino) error
	// SameContent compares two files of one type and size, each in the snapshot with this number.
	SameContent func(ctx context.Context, snapshots [2]uint64, files [2]ops.Attr) (bool, error)
	Aside       aside.Config // for the files that earlier runs have set aside; without Machines and Enters
}

// MakePlan plans how to undo the culprit's changes at and below Path. Kind NotFound: nothing has
// had this path. Kind Unsupported: the base is older than the masters' edits.
func MakePlan(ctx context.Context, cfg Config) (*undoplan.Plan, error) {
	h := newHistory(newMoments(ctx, cfg))
	route := slices.DeleteFunc(strings.Split(cfg.Path, "/"), func(name string) bool { return name == "" || name == "." })
	if h.hasAll = cfg.Whole && len(route) == 0; !h.hasAll {
		h.loaded[cfg.Top] = false
	}
	list := h.loadEdits(slices.Collect(maps.Keys(h.loaded)))
	if err := cmp.Or(h.err, checkBase(cfg.Moments, list.First)); err != nil {
		return nil, err
	}
	pinned := map[lcfs.Ino]*edits.Edit{}
	p := walkUntilValid(h, route, pinned)
	if p.hasDoubts && h.err == nil { // this mount shows its own changes before the masters have them
		h.err = cfg.Edits.Flush(ctx)
	}
	known := len(pinned)
	active := h.pinLateEdits(pinned, route)
	if len(pinned) > known || p.hasDoubts {
		p = walkUntilValid(h, route, pinned)
	}
	p.listLateWork()
	plan := p.assemblePlan()
	plan.Active, plan.Forgotten = active, list.Forgotten[0]
	for _, id := range cfg.Culprit {
		plan.Forgotten += list.Forgotten[id]
	}
	if h.err == nil && !p.found {
		return nil, lcfs.Errorf("find the path", lcfs.NotFound, "no file has had this name since snapshot %s",
			cfg.Moments[base].Name)
	}
	return plan, h.err
}

// walkUntilValid repeats the walk until it lacks nothing, and pins no further inode.
func walkUntilValid(h *history, route []string, pinned map[lcfs.Ino]*edits.Edit) *planner {
	for {
		tried := maps.Clone(pinned)
		p := walkTree(h, route, tried)
		switch {
		case h.err != nil || !h.isVoid() && len(tried) == len(pinned):
			return p
		case h.isVoid():
			h.loadMissing()
		default:
			maps.Copy(pinned, tried)
		}
	}
}

// checkBase refuses a base from before the first snapshot with edits.
func checkBase(all []Moment, first uint64) error {
	i := slices.IndexFunc(all, func(m Moment) bool { return first != 0 && m.Number >= first })
	if i == base {
		return nil
	}
	err := lcfs.Errorf("read the edits", lcfs.Unsupported, "snapshot %s is from before the masters recorded machines",
		all[base].Name)
	if i < 0 {
		return err.WithRemedy("use 'lcfs restore-files'")
	}
	return err.WithRemedy("use --since %s, or 'lcfs restore-files'", when.Spell(all[i].Name))
}

// planner holds the state of one walk.
type planner struct {
	tree
	// pinned has the inodes that must stay as they are, with the edit that is the reason, if any. A
	// walk that adds one is void.
	pinned       map[lcfs.Ino]*edits.Edit
	settled      map[place]bool    // the name has its final file, or will get it by exchange
	named        map[lcfs.Ino]bool // the inode has a settled name
	strays       []stray
	origins      map[place]place           // for each name that vacateName has given, the vacated one
	arrivals     map[place]stray           // the strays that have moved back, with their first places
	restored     map[lcfs.Ino]bool         // a copy takes the place of these inodes
	copies       map[copyKey]undoplan.File // the first copy of each file
	linked       map[lcfs.Ino]*linkedFile  // unless the history has all edits
	replacedDirs map[place]occupant        // by another machine, with the old directory
	goodNames    map[lcfs.Ino]bool         // caches hasGoodName
	permitted    map[lcfs.Ino]bool
	found        bool // the walk has reached Path
	hasAside     bool // it has found names that an earlier run has set aside
	hasDoubts    bool // it has found a change without an edit

	items  []undoplan.Item
	copied []undoplan.Path
	// The steps, by stages. Only in early and in late does their order matter.
	early                          []undoplan.Step
	copying                        []copyStep
	linking, tidying, dating, late []undoplan.Step
}

func walkTree(h *history, route []string, pinned map[lcfs.Ino]*edits.Edit) *planner {
	p := &planner{tree: newTree(h), pinned: pinned, named: map[lcfs.Ino]bool{},
		settled: map[place]bool{}, restored: map[lcfs.Ino]bool{}, copies: map[copyKey]undoplan.File{},
		permitted: map[lcfs.Ino]bool{}, origins: map[place]place{}, arrivals: map[place]stray{},
		linked: map[lcfs.Ino]*linkedFile{}, replacedDirs: map[place]occupant{}, goodNames: map[lcfs.Ino]bool{}}
	p.found = len(route) == 0
	if !h.Whole && h.isNew(h.Top) {
		p.items = append(p.items, undoplan.Item{Outcome: undoplan.Stays, IsDir: true,
			Reason: "the snapshot lacks the mounted directory; it may have replaced another, so mount its parent"})
	}
	p.enterDir(p.loadFolder(h.Top, place{}), route)
	p.judgeStrays()
	p.listSplitLinks()
	p.listReplacedDirs()
	return p
}

func (p *planner) assemblePlan() *undoplan.Plan {
	slices.SortStableFunc(p.items, func(a, b undoplan.Item) int { return cmp.Compare(a.Path, b.Path) })
	stages := append(groupMoves(p.early), p.finishCopySteps(), p.linking, p.tidying, p.dating)
	slices.Reverse(p.late) // a directory may lock its owner out, so its subdirectories come first
	stages = slices.AppendSeq(stages, slices.Chunk(p.late, 1))
	slices.Sort(p.copied)
	return &undoplan.Plan{Items: slices.Compact(p.items), Copied: slices.Compact(p.copied),
		Stages: slices.DeleteFunc(stages, func(steps []undoplan.Step) bool { return len(steps) == 0 })}
}

// groupMoves gives each step its own stage, but for runs of file moves that share no name.
func groupMoves(steps []undoplan.Step) (stages [][]undoplan.Step) {
	var used map[undoplan.Path]bool // by the last stage, if it takes more moves
	for _, s := range steps {
		if s.Action != undoplan.Move || s.From.Mode&meta.TypeMask == meta.TypeDir {
			stages, used = append(stages, []undoplan.Step{s}), nil
			continue
		}
		if used == nil || used[s.From.Path] || used[s.To.Path] {
			stages, used = append(stages, nil), map[undoplan.Path]bool{}
		}
		stages[len(stages)-1] = append(stages[len(stages)-1], s)
		used[s.From.Path], used[s.To.Path] = true, true
	}
	return stages
}

// addItem lists the fate of a name. The result is valid until the next call.
func (p *planner) addItem(o undoplan.Outcome, at place, isDir bool) *undoplan.Item {
	for f := at.in; f != nil && !f.hasItems; f = f.at.in {
		f.hasItems = true
	}
	p.items = append(p.items, undoplan.Item{Outcome: o, Path: at.path(), IsDir: isDir})
	return &p.items[len(p.items)-1]
}

// addConflict lists a name that stays because of a later edit. Without one, a file is in the way.
func (p *planner) addConflict(at place, isDir bool, later *edits.Edit) *undoplan.Item {
	item := p.addItem(undoplan.Stays, at, isDir)
	if later == nil {
		item.Reason = "its name is taken by the work of another machine"
	} else {
		item.Machine, item.Time = p.Machines.Name(later.Machine), later.Time
	}
	return item
}

// addLosses lists versions that no snapshot has.
func (p *planner) addLosses(at place, isDir bool, lost ...*edits.Edit) {
	for _, e := range lost {
		item := p.addItem(undoplan.Lost, at, isDir)
		item.Machine, item.Time = p.Machines.Name(e.Machine), e.Time
	}
}
