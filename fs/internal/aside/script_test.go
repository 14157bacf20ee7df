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
//	judge [PATH] [since=SNAPSHOT] [until=~N] [begin=TIME] [open=PATH] [corrupt=PATH [in=SNAPSHOT]]
//	      [page=N]
//
// With since, the culprit is laptop. desk has the open file. All snapshots, or just the given one,
// fail to read the corrupt one.
func TestScripts(t *testing.T) { editstest.RunScripts(t, answerQuery) }

func answerQuery(v *editstest.Volume, words []string, options map[string]string) (lines []string, err error) {
	ctx, now, snapshots := context.Background(), v.FindMoment("now"), v.Snapshots()
	cfg := Config{Present: now, Top: lcfs.RootIno, Edits: v.NewReader(),
		AsideRequest: undoplan.AsideRequest{Path: undoplan.Path(strings.Join(words[1:], "")), Now: time.Now().UTC(),
			Snapshot: options["since"], Begin: editstest.ParseTime(options["begin"])},
		OpenSnapshot: func(_ context.Context, i int) (diff.Moment, error) { return snapshots[i], nil },
		SameContent: func(_ context.Context, i int, was, is ops.Attr) (bool, error) {
			return snapshots[i].HasSameContent(was.Ino, now, is.Ino)
		},
		CanRead: func(_ context.Context, i int, files []ops.Attr) (bool, error) {
			bad := v.Stat(snapshots[i].Name + ":" + options["corrupt"]).Ino
			return options["in"] != "" && options["in"] != snapshots[i].Name ||
				!slices.ContainsFunc(files, func(a ops.Attr) bool { return a.Ino == bad }), nil
		},
		FindOpen: func(_ context.Context, inos []lcfs.Ino) (map[lcfs.Ino]string, error) {
			if ino := v.Stat(options["open"]).Ino; slices.Contains(inos, ino) {
				return map[lcfs.Ino]string{ino: "desk"}, nil
			}
			return nil, nil
		}}
	if _, cfg.Until = undoplan.CutStamp(options["until"]); cfg.Snapshot != "" {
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
		if page.Loss != "" {
			lines = append(lines, "loss: "+page.Loss)
		}
		if cfg.After = page.Next; cfg.After == nil {
			return append(lines, "end"), nil
		}
		lines = append(lines, "next page")
	}
}

// TestFirstReplacedVersion lets the culprit overwrite a file after each of many snapshots. Only the
// first one has the good version, so the damage must stay if that cannot be read. The judge visits
// the versions in random order, so the test asks many times.
func TestFirstReplacedVersion(t *testing.T) {
	const snapshots, queries = 10, 20
	input := "pc: write a\n" + strings.Repeat("snapshot\nlaptop: write a\n", snapshots) + "pc: mv a a~22" +
		strings.Repeat("\njudge since=s1 corrupt=a in=s1", queries)
	got := editstest.Run(t, answerQuery, input)
	if n := strings.Count(got, "loss: a version that the damage has replaced cannot be read"); n != queries {
		t.Errorf("%d of %d answers report the loss:\n%s", n, queries, got)
	}
}
