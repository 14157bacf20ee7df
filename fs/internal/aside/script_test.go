package aside

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"lcfs/fs/internal/diff"
	"lcfs/fs/internal/edits/editstest"
	"lcfs/fs/internal/ops"
	"lcfs/internal/undoplan"
	"lcfs/pkg/lcfs"
)

// TestScripts runs testdata/*.txt; see package editstest. The query:
//
//	judge [PATH] [since=SNAPSHOT] [until=~N] [begin=TIME] [brief=SNAPSHOT] [open=PATH] [page=N]
//
// With since, the culprit is laptop. desk has the open file. The judge does not get the brief
// snapshot.
func TestScripts(t *testing.T) { editstest.RunScripts(t, answerQuery) }

func answerQuery(v *editstest.Volume, words []string, options map[string]string) (lines []string, err error) {
	ctx, now, snapshots := context.Background(), v.FindMoment("now"), v.Snapshots()
	snapshots = slices.DeleteFunc(slices.Clone(snapshots),
		func(s *editstest.Moment) bool { return s.Name == options["brief"] })
	cfg := Config{Present: now, Top: lcfs.RootIno, Edits: v.NewReader(),
		AsideRequest: undoplan.AsideRequest{Path: undoplan.Path(strings.Join(words[1:], "")), Now: time.Now().UTC(),
			Snapshot: options["since"], Begin: editstest.ParseTime(options["begin"])},
		OpenSnapshot: func(_ context.Context, i int) (diff.Moment, error) { return snapshots[i], nil },
		SameContent: func(_ context.Context, i int, was, is ops.Attr) (bool, error) {
			return snapshots[i].HasSameContent(was.Ino, now, is.Ino)
		},
		FindOpen: func(_ context.Context, inos []lcfs.Ino) (map[lcfs.Ino]string, error) {
			if ino := v.Stat(options["open"]).Ino; slices.Contains(inos, ino) {
				return map[lcfs.Ino]string{ino: "desk"}, nil
			}
			return nil, nil
		}}
	_, cfg.Until = undoplan.CutStamp(options["until"])
	if cfg.Snapshot != "" {
		cfg.Machine = "laptop"
	}
	cfg.pageSize, _ = strconv.Atoi(options["page"])
	for _, s := range snapshots {
		cfg.Snapshots = append(cfg.Snapshots, s.Info)
	}
	if cfg.Machines, err = cfg.Edits.ListMachines(ctx); err != nil {
		return nil, err
	}
	for {
		page, err := Judge(ctx, cfg)
		if err != nil {
			return lines, err
		}
		for _, f := range page.Files {
			lines = append(lines, editstest.FormatLine(string(f.Verdict)+" "+string(f.Path), "by", f.Machine, "in", f.CopyIn))
		}
		if page.IsMissing {
			lines = append(lines, "missing")
		}
		cfg.After = page.Next
		if cfg.After == nil {
			return append(lines, "end"), nil
		}
		lines = append(lines, "next page")
	}
}
