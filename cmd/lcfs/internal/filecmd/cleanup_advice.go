package filecmd

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/cmd/lcfs/internal/treecopy"
	"lcfs/fs"
	"lcfs/internal/undoplan"
	"lcfs/internal/when"
)

// describeCleanUp returns the command for the files that a run has set aside at a time. machine may
// be empty; since is quoted. The paths must not be wider than the user's: they declare the damage.
func describeCleanUp(machine, since string, at time.Time, paths []string) string {
	command := "lcfs clean-up"
	if machine != "" {
		command += fmt.Sprintf(" --by %s --since %s --until %s", cli.QuoteForShell(machine), since,
			at.Format(undoplan.AsideLayout))
	}
	for _, path := range paths {
		command += " " + cli.QuoteForShell(path)
	}
	return command
}

// quoteSince returns the beginning of the damage for a run that has gone back to a snapshot. The
// work between that snapshot and the user's time is set aside, too, but is no damage. A brief
// snapshot may be gone when the command is typed, so its time stands for it.
func quoteSince(given when.When, base when.Snapshot) string {
	at := given.Time.Truncate(time.Second)
	switch {
	case given.Text != base.Name && at.After(base.Taken):
	case base.IsBrief():
		at = base.Taken.Truncate(time.Millisecond).Add(time.Millisecond) // means that snapshot while it lasts
	default:
		return target.QuoteSnapshot(base.Name)
	}
	return cli.QuoteForShell(at.Local().Format(time.RFC3339Nano))
}

// describeCleanUps returns the commands for the files that a plan will set aside.
func (r *restoreFiles) describeCleanUps(ctx context.Context, plan *treecopy.Plan) (commands []string) {
	holding := map[string]bool{}
	for _, c := range plan.Changes {
		for at := c.Path; c.Aside != "" && !holding[at]; at = filepath.Dir(at) {
			holding[at] = true
		}
	}
	type options struct{ mount, snapshot, machine string }
	var order []options
	paths := map[options][]string{}
	for _, p := range r.paths {
		if top := p.path(); holding[top] {
			o := options{p.mount, p.snapshot, findOwnWork(ctx, top, p.snapshot)}
			if paths[o] == nil {
				order = append(order, o)
			}
			paths[o] = append(paths[o], top)
		}
	}
	from := when.UpTo(r.from, r.now)
	if !from.Time.Before(r.now) {
		from = when.When{}
	}
	for _, o := range order {
		all := r.histories[o.mount].all
		base := all[slices.IndexFunc(all, func(s when.Snapshot) bool { return s.Name == o.snapshot })]
		since, remark := quoteSince(from, base), ""
		if _, _, err := daemon.ServingFile(ctx, o.mount); err != nil {
			remark = "   # as the user who has mounted the volume"
		}
		commands = append(commands, describeCleanUp(o.machine, since, r.now, paths[o])+remark)
	}
	return commands
}

// findOwnWork returns the name of this machine, if it has made all changes below a path since a
// snapshot. A restore then takes back just its work.
func findOwnWork(ctx context.Context, path, snapshot string) string {
	p, q, err := daemon.ServingFile(ctx, path)
	if err != nil {
		return ""
	}
	own, err := p.NameMachine(ctx, q)
	if err != nil {
		return ""
	}
	log, err := p.Log(ctx, q, fs.LogQuery{Since: when.Spell(snapshot)})
	isForeign := func(e fs.LogEntry) bool { return e.What != "existed" && e.Machine != own }
	isComplete := !log.Truncated && len(log.Forgotten) == 0
	if err != nil || !isComplete || slices.ContainsFunc(log.Entries, isForeign) {
		return ""
	}
	return own
}
