package filecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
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
	"lcfs/internal/units"
)

// removalsInBatch files are removed after each question for the open files.
const removalsInBatch = 2048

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
	mu    sync.Mutex // guards out, failed and the verdicts while steps run
	batch map[undoplan.Path]*undoplan.AsideFile
}

// removeBatch spares the files that were opened since their verdicts, and removes the others.
func (r *remover) removeBatch(ctx context.Context, batch []*undoplan.AsideFile) error {
	var inos []uint64
	for _, f := range batch {
		if !isDirectory(f) {
			inos = append(inos, f.Ino)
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
		r.batch[f.Path] = f
		stages[len(stages)-1] = append(stages[len(stages)-1], undoplan.Step{Action: undoplan.Remove, To: f.File})
	}
	return r.RunStages(ctx, stages)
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
	}
}

func (r *remover) spareFile(f *undoplan.AsideFile, why undoplan.Verdict, machine string) {
	f.Verdict, f.Machine = why, machine
	r.printFile(r.out, f)
}
