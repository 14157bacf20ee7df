package filecmd

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/internal/undoplan"
	"lcfs/internal/when"
)

func TestBeginOfDamage(t *testing.T) {
	now := time.Now()
	for _, c := range []struct {
		since       string
		taken, want time.Time
	}{
		{"1h", now.Add(-2 * time.Hour), now.Add(-time.Hour)},
		{"s", now.Add(-2 * time.Hour), now.Add(-2 * time.Hour)},
		{"s", now.Add(time.Hour), time.Time{}},
	} {
		got := findBegin(when.Since(c.since, now), &undoplan.Plan{Snapshot: "s", Taken: c.taken}, now)
		if !got.Equal(c.want) {
			t.Errorf("--since %s with a snapshot of %v begins at %v, want %v", c.since, c.taken, got, c.want)
		}
	}
}

// planRecorder answers each request with a plan of one item.
type planRecorder struct {
	asideJudge
	asked []undoplan.Path
}

func (p *planRecorder) PlanUndo(_ context.Context, _ daemon.Request, q undoplan.Request) (*undoplan.Plan, error) {
	p.asked = append(p.asked, q.Path)
	return &undoplan.Plan{Snapshot: "s", Items: make([]undoplan.Item, 1)}, nil
}

func TestOnePlanForEachDirectory(t *testing.T) {
	const aside = ".until-2026-12-20_16.30.05"
	p := &planRecorder{}
	c := &cleanUp{process: p, planned: map[undoplan.Path]bool{}, request: undoplan.AsideRequest{Machine: "laptop"}}
	items := 0
	for _, path := range []undoplan.Path{"d/a" + aside, "e/a" + aside, "d/b" + aside, "d"} {
		c.request.Path = path
		planned, isKnown, err := c.fetchUndoItems(t.Context(), when.When{Text: "s"})
		if items += len(planned); err != nil || isKnown != (path == "d") || c.request.Snapshot != "s" {
			t.Errorf("%s: known %v, snapshot %q, error %v", path, isKnown, c.request.Snapshot, err)
		}
	}
	if !slices.Equal(p.asked, []undoplan.Path{"d", "e"}) || items != 2 {
		t.Errorf("the clean-up has asked for the plans of %q, and has kept %d items", p.asked, items)
	}
}

// idleMount has no open files.
type idleMount struct{ asideJudge }

func (idleMount) FindOpen(context.Context, daemon.Request, []uint64) (map[uint64]string, error) {
	return nil, nil
}

func TestCleanUpRemovesDirectory(t *testing.T) {
	const name = "d.until-2026-12-20_16.30.05"
	top := t.TempDir()
	dir := top + "/" + name
	var parent, is unix.Stat_t
	if err := errors.Join(os.Mkdir(dir, 0o700), unix.Stat(top, &parent), unix.Stat(dir, &is)); err != nil {
		t.Fatal(err)
	}
	file := undoplan.File{Path: name, Dir: parent.Ino, Version: undoplan.Version{
		Ino: is.Ino, Size: is.Size, Mtime: is.Mtim.Nano(), Ctime: is.Ctim.Nano(), Mode: is.Mode}}
	c := &cleanUp{cmd: &cobra.Command{}, process: idleMount{}, place: daemon.Request{Mount: top},
		files: []undoplan.AsideFile{{File: file, Verdict: undoplan.IsDirectory}}}
	c.cmd.Flags().Bool("yes", true, "")
	c.cmd.SetOut(io.Discard)
	if err := c.confirmAndRemove(t.Context()); err != nil {
		t.Errorf("the clean-up fails: %v", err)
	}
	if _, err := os.Lstat(dir); !os.IsNotExist(err) {
		t.Errorf("the directory stays: %v", err)
	}
}
