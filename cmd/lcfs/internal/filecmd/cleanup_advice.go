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
// be empty.
func describeCleanUp(machine, snapshot string, at time.Time, top string) string {
	if machine == "" {
		return "lcfs clean-up " + cli.QuoteForShell(top)
	}
	return fmt.Sprintf("lcfs clean-up --by %s --since %s --until %s %s", cli.QuoteForShell(machine),
		target.QuoteSnapshot(snapshot), at.Format(undoplan.AsideLayout), cli.QuoteForShell(top))
}

// describeCleanUps returns the commands for the files that a plan will set aside.
func (r *restoreFiles) describeCleanUps(ctx context.Context, plan *treecopy.Plan) (commands []string) {
	holding := map[string]bool{}
	for _, c := range plan.Changes {
		for at := c.Path; c.Aside != "" && !holding[at]; at = filepath.Dir(at) {
			holding[at] = true
		}
	}
	done := map[string]bool{}
	for _, p := range r.paths {
		top := p.path()
		if !holding[top] {
			continue
		}
		if len(r.paths) > filesShown {
			top = max(filepath.Dir(top), p.mount)
		}
		if !done[top] {
			done[top] = true
			commands = append(commands, describeCleanUp(findOwnWork(ctx, top, p.snapshot), p.snapshot, r.now, top))
		}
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
	if err != nil || log.Truncated || len(log.Forgotten) > 0 || slices.ContainsFunc(log.Entries, isForeign) {
		return ""
	}
	return own
}
