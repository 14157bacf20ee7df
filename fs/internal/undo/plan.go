package undo

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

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
	// ListChanged returns the inodes that have changed between two snapshots; 0 is the present.
	ListChanged func(ctx context.Context, from, to uint64) (map[lcfs.Ino]struct{}, error)
	// PlanSearch is diff.Span.PlanSearch between two snapshots; 0 is the present.
	PlanSearch func(ctx context.Context, from, to uint64, below ...lcfs.Ino) (diff.Search, error)
	// FindDirs is diff.FindDirs in the whole volume, at a snapshot or the present.
	FindDirs func(ctx context.Context, snapshot uint64, inos []lcfs.Ino) (map[lcfs.Ino][]lcfs.Ino, error)
	// SameContent compares a file in a snapshot with a live one of the same type and size.
	SameContent func(ctx context.Context, moment int, was, is ops.Attr) (bool, error)
}

// MakePlan plans how to undo the culprit's changes at and below Path. Kind NotFound: nothing has
// had this path. Kind Unsupported: the base is older than the masters' edits.
func MakePlan(ctx context.Context, cfg Config) (*undoplan.Plan, error) {
	list, err := cfg.Edits.Read(ctx, cfg.Moments[base].Number)
	if err == nil {
		err = checkBase(cfg.Moments, list.First)
	}
	if err != nil {
		return nil, err
	}
	h := newHistory(&moments{Config: cfg, ctx: ctx, present: len(cfg.Moments) - 1, attrs: map[inodeAt]*ops.Attr{},
		faulty: map[inodeAt]string{}, listings: map[inodeAt]*listing{}, compared: map[[2]inodeAt]bool{}}, list.Edits)
	if h.mustSearch, err = planSearch(ctx, cfg); err != nil {
		return nil, err
	}
	pinned := map[lcfs.Ino]*edits.Edit{}
	p := walkTree(h, pinned)
	again, err := cfg.Edits.Read(ctx, cfg.Moments[base].Number)
	if err != nil {
		return nil, err
	}
	active := h.pinLateEdits(again.Edits, pinned)
	for known := 0; known < len(pinned) && h.err == nil; {
		known = len(pinned)
		p = walkTree(h, pinned)
	}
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

func planSearch(ctx context.Context, cfg Config) (mustSearch func(lcfs.Ino) bool, err error) {
	changed, err := cfg.ListChanged(ctx, cfg.Moments[base].Number, 0)
	if err == nil {
		mustSearch, err = diff.PlanSearch(ctx, cfg.Moments[base], cfg.Moments[len(cfg.Moments)-1], changed)
	}
	if lcfs.KindOf(err) == lcfs.Corrupt { // the walk lists the damaged directories
		return func(lcfs.Ino) bool { return true }, nil
	}
	return mustSearch, err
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

// pinLateEdits pins the inodes for which a newer list has further edits of other machines. It
// reports whether the culprit has further edits, too.
func (h *history) pinLateEdits(list []edits.Edit, pinned map[lcfs.Ino]*edits.Edit) (active bool) {
	type change struct {
		ino   lcfs.Ino
		order uint64
	}
	seen := make(map[change]bool, len(h.all))
	for _, e := range h.all {
		seen[change{e.Ino, e.Order}] = true
	}
	for i := range list {
		e := &list[i]
		known := seen[change{e.Ino, e.Order}]
		if !known && h.isByOther(e) {
			pinned[e.Ino] = e
		} else if !known {
			active = true
		}
	}
	return active
}

// planner holds the state of one walk.
type planner struct {
	tree
	// pinned has the inodes that must stay as they are, with the edit that is the reason, if any. A
	// walk that adds one is void.
	pinned    map[lcfs.Ino]*edits.Edit
	settled   map[place]bool    // the name has its final file, or will get it by exchange
	named     map[lcfs.Ino]bool // the inode has a settled name
	strays    []stray
	origins   map[place]place           // for each name that vacateName has given, the vacated one
	arrivals  map[place]stray           // the strays that have moved back, with their first places
	restored  map[lcfs.Ino]bool         // a copy takes the place of these inodes
	copies    map[inodeAt]undoplan.File // the first copy of each file with several names
	permitted map[lcfs.Ino]bool
	found     bool // the walk has reached Path

	items []undoplan.Item
	// The steps, by stages. Only in early and in late does their order matter.
	early                          []undoplan.Step
	copying                        []copyStep
	linking, tidying, dating, late []undoplan.Step
}

func walkTree(h *history, pinned map[lcfs.Ino]*edits.Edit) *planner {
	p := &planner{tree: newTree(h), pinned: pinned, named: map[lcfs.Ino]bool{},
		settled: map[place]bool{}, restored: map[lcfs.Ino]bool{}, copies: map[inodeAt]undoplan.File{},
		permitted: map[lcfs.Ino]bool{}, origins: map[place]place{}, arrivals: map[place]stray{}}
	route := slices.DeleteFunc(strings.Split(h.Path, "/"), func(name string) bool { return name == "" || name == "." })
	p.found = len(route) == 0
	p.enterDir(p.loadFolder(h.Top, place{}), route)
	p.judgeStrays()
	return p
}

func (p *planner) assemblePlan() *undoplan.Plan {
	slices.SortStableFunc(p.items, func(a, b undoplan.Item) int { return cmp.Compare(a.Path, b.Path) })
	stages := append(groupMoves(p.early), p.finishCopySteps(), p.linking, p.tidying, p.dating)
	slices.Reverse(p.late) // a directory may lock its owner out, so its subdirectories come first
	stages = slices.AppendSeq(stages, slices.Chunk(p.late, 1))
	return &undoplan.Plan{Items: slices.Compact(p.items),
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
