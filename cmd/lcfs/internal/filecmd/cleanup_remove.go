package filecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/treecopy"
	"lcfs/internal/undoplan"
	"lcfs/pkg/units"
)

// removalsInBatch files are removed after each question for the open files.
const removalsInBatch = 2048

// takeSnapshot takes the snapshot that keeps the removed files, and says how to use it. Only
// --discard goes on without one.
func (c *cleanUp) takeSnapshot(ctx context.Context, out io.Writer) (err error) {
	c.snapshot, err = c.process.TakeCleanUpSnapshot(ctx, c.place)
	switch {
	case err == nil:
		fmt.Fprintf(out, "Snapshot %s keeps the files until %s.\n  to get one back:       %s\n"+
			"  to free their space:   %s   # on a master\n", cli.Escape(c.snapshot.Name),
			c.snapshot.Expires.Local().Format("2006-01-02 15:04"), restoreCommand, c.describeDeletion())
	case ctx.Err() != nil:
		return c.fail(cli.ExitFailure, "interrupted", "nothing was removed")
	case c.discard:
		c.cmd.PrintErrln("lcfs: warning: no snapshot keeps the files: " + cli.Reason(err))
	default:
		return c.fail(cli.ExitFailure, "the files stay, because no snapshot can keep them: "+cli.Reason(err),
			"--discard removes them for good, together with the spared ones")
	}
	return nil
}

const restoreCommand = "lcfs restore-files PATH"

// describeDeletion returns the command that deletes the clean-up's snapshot.
func (c *cleanUp) describeDeletion() string {
	return "lcfs snapshot delete " + cli.QuoteForShell(path.Join(c.volume, c.snapshot.Name))
}

// removeFiles removes the files in batches, and then the directories, the deepest first.
func (c *cleanUp) removeFiles(ctx context.Context, out io.Writer, all uint64) error {
	top, err := treecopy.Open(c.place.Mount)
	if err != nil {
		return cli.Fail("clean up", err, "")
	}
	defer top.Close()
	r := &remover{cleanUp: c, out: out, Undoer: &treecopy.Undoer{Top: top}}
	r.Ended = r.noteResult
	began := time.Now()
	defer cli.ShowProgress(ctx, c.cmd.ErrOrStderr(), func() string {
		return fmt.Sprintf("%d of %d files%s", r.ended.Load(), all,
			cli.DescribeTimeLeft(time.Since(began), r.ended.Load(), all))
	})()
	for _, dirs := range []bool{false, true} {
		var todo []*undoplan.AsideFile
		for i := range c.files {
			if f := &c.files[i]; !f.Verdict.Spares() && isDirectory(f) == dirs {
				todo = append(todo, f)
			}
		}
		if dirs {
			slices.SortStableFunc(todo, func(a, b *undoplan.AsideFile) int { return countDepth(b) - countDepth(a) })
		}
		for batch := range slices.Chunk(todo, removalsInBatch) {
			err = cmp.Or(err, ctx.Err())
			if err == nil {
				err = r.removeBatch(ctx, batch)
			}
		}
		c.dropHoldingDirs()
	}
	if c.unsaved > 0 && c.snapshot.Name != "" {
		c.cmd.PrintErrln("lcfs: warning: the snapshot lacks " + units.Count(c.unsaved, "removed file"))
	}
	switch {
	case ctx.Err() != nil:
		return c.fail(cli.ExitFailure, "interrupted", "run the command again")
	case err == nil && len(c.failed) > 0:
		return c.fail(cli.ExitFailure, units.Count(len(c.failed), "removal")+" failed", "see above")
	case err != nil:
		return cli.Fail("clean up", err, "run the command again")
	}
	return nil
}

func countDepth(f *undoplan.AsideFile) int { return strings.Count(string(f.Path), "/") }

// remover removes files that still have their judged versions.
type remover struct {
	*cleanUp
	*treecopy.Undoer
	out   io.Writer
	ended atomic.Uint64
	mu    sync.Mutex // guards out, failed, unsaved and the verdicts while steps run
	batch map[undoplan.Path]*undoplan.AsideFile
	saved map[uint64]undoplan.Version // the inodes of the batch, in the snapshot
}

// removeBatch spares the files that the snapshot lacks, or that were opened since their verdicts.
// It removes the others.
func (r *remover) removeBatch(ctx context.Context, batch []*undoplan.AsideFile) (err error) {
	var inos []uint64
	for _, f := range batch {
		if !isDirectory(f) {
			inos = append(inos, f.Ino)
		}
	}
	if r.snapshot.Name != "" {
		r.saved, err = r.process.FindSaved(ctx, r.place, undoplan.SavedRequest{Snapshot: r.snapshot.Name, Inos: inos})
		if err != nil {
			return err
		}
	}
	open, err := r.process.FindOpen(ctx, r.place, inos)
	if err != nil {
		return err
	}
	r.batch = map[undoplan.Path]*undoplan.AsideFile{}
	stages := [][]undoplan.Step{nil}
	for i, f := range batch {
		if i > 0 && isDirectory(f) && countDepth(f) != countDepth(batch[i-1]) {
			stages = append(stages, nil)
		}
		if machine, isOpen := open[f.Ino]; isOpen {
			r.spareFile(f, undoplan.IsOpen, machine)
			continue
		}
		if why := r.checkSaved(f); why != "" && !r.discard {
			r.spareFile(f, why, "")
			continue
		}
		r.batch[f.Path] = f
		stages[len(stages)-1] = append(stages[len(stages)-1], undoplan.Step{Action: undoplan.Remove, To: f.File})
	}
	return r.RunStages(ctx, stages)
}

// checkSaved returns the verdict for a file whose judged version the snapshot lacks, or "".
func (r *remover) checkSaved(f *undoplan.AsideFile) undoplan.Verdict {
	switch saved, ok := r.saved[f.Ino]; {
	case isDirectory(f) || saved == f.Version:
		return ""
	case ok && saved.Ino == 0:
		return undoplan.IsUnknown
	}
	return undoplan.HasChanged
}

func (r *remover) noteResult(s undoplan.Step, err error) {
	r.ended.Add(1)
	r.mu.Lock()
	defer r.mu.Unlock()
	switch f := r.batch[s.To.Path]; {
	case errors.Is(err, treecopy.ErrChanged) || errors.Is(err, unix.ENOTEMPTY) || errors.Is(err, unix.ENOENT):
		r.spareFile(f, undoplan.HasChanged, "")
	case err != nil:
		f.Verdict, f.Machine = undoplan.IsUnknown, ""
		r.failed = append(r.failed, failedStep{filepath.Join(r.place.Mount, string(f.Path)), err.Error()})
		if len(r.failed) <= filesShown {
			r.cmd.PrintErrln("lcfs: " + cli.OneLine(err))
		}
	case r.checkSaved(f) != "":
		r.unsaved++
	}
}

func (r *remover) spareFile(f *undoplan.AsideFile, why undoplan.Verdict, machine string) {
	f.Verdict, f.Machine = why, machine
	r.printFile(r.out, f)
}
