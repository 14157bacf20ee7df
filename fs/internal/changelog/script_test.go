package changelog

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"lcfs/fs/internal/diff"
	"lcfs/fs/internal/edits/editstest"
	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
)

// TestScripts runs testdata/*.txt; see package editstest. The query prints the newest entry first:
//
//	log [PATH] [since=SNAPSHOT] [since=TIME] [by=MACHINE] [top=PATH] [unlisted=SNAPSHOT]
func TestScripts(t *testing.T) { editstest.RunScripts(t, answerQuery) }

func answerQuery(v *editstest.Volume, words []string, options map[string]string) ([]string, error) {
	log, err := readLog(v, words, options)
	if err != nil {
		return nil, err
	}
	return describeLog(log), nil
}

func readLog(v *editstest.Volume, words []string, options map[string]string) (Log, error) {
	return readWrappedLog(v, words, options, func(m Moment) Moment { return m })
}

func readWrappedLog(v *editstest.Volume, words []string, options map[string]string,
	wrap func(Moment) Moment) (Log, error) {
	volume := Volume{Top: v.Stat(options["top"]).Ino, Edits: v.NewReader(), PlanSearch: v.PlanSearch,
		Open: func(_ context.Context, names [2]string) ([2]Moment, diff.SameBytes, error) {
			was, is := v.FindMoment(names[before]), v.FindMoment(names[after])
			return [2]Moment{wrap(was), wrap(is)},
				func(_ context.Context, a ops.Attr) (bool, error) { return was.HasSameContent(a.Ino, is, a.Ino) }, nil
		}}
	for _, s := range v.Snapshots() {
		if s.Name != options["unlisted"] {
			volume.Snapshots = append(volume.Snapshots, s.Info)
		}
	}
	return Read(context.Background(), volume, Query{Path: []byte(strings.Join(words[1:], "")),
		Since: options["since"], SinceTime: editstest.ParseTime(options["since"]), By: options["by"]})
}

func describeLog(log Log) (lines []string) {
	for _, e := range log.Entries {
		lines = append(lines, editstest.FormatLine(e.What+" "+editstest.FormatPath(string(e.Path), e.Dir),
			"from", string(e.From), "by", e.Machine, "at", editstest.FormatTime(e.Time), "in", e.Snapshot,
			"last-in", e.LastIn))
	}
	for _, machine := range slices.Sorted(maps.Keys(log.Forgotten)) {
		lines = append(lines, fmt.Sprintf("forgotten: %d of %s", log.Forgotten[machine], machine))
	}
	for _, machine := range slices.Sorted(maps.Keys(log.Unlisted)) {
		lines = append(lines, fmt.Sprintf("unlisted: %d of %s", log.Unlisted[machine], machine))
	}
	last := map[bool]string{false: "(a file", true: "(a directory"}[log.Dir]
	if log.Truncated {
		last += ", truncated"
	}
	return append(lines, editstest.FormatLine(last, "oldest", log.Oldest)+")")
}

// TestManyNames shows the rename of a file with too many new names as a removal.
func TestManyNames(t *testing.T) {
	got := editstest.Run(t, answerQuery, "pc: write a\nsnapshot\nlaptop: mv a b"+listLinks("b", maxNamings)+"\nlog a")
	if !strings.HasPrefix(got, "removed a") {
		t.Error(got)
	}
}

// TestManyEntries reads no further span once the log is long.
func TestManyEntries(t *testing.T) {
	const changes = "write a; set a mode=600\n"
	input := "pc: write a" + listLinks("a", maxChanges/6) + "\nsnapshot\nsnapshot\n" +
		"pc: " + changes + "laptop: " + changes + "desk: " + changes + "log\nlog since=s2"
	got := editstest.Run(t, func(v *editstest.Volume, words []string, options map[string]string) ([]string, error) {
		log, err := readLog(v, words, options)
		log.Entries = nil
		return describeLog(log), err
	}, input)
	if want := "(a directory, truncated oldest=s2)\n(a directory oldest=s2)"; got != want {
		t.Errorf("%s\nwant %s", got, want)
	}
}

// countingMoment counts its listings.
type countingMoment struct {
	Moment
	lists *int
}

func (m countingMoment) List(ctx context.Context, dir lcfs.Ino) ([]metadata.Entry, lcfs.Ino, error) {
	*m.lists++
	return m.Moment.List(ctx, dir)
}

// TestIdleSpans lists a directory only in the span that has changed it.
func TestIdleSpans(t *testing.T) {
	input := "pc: write d/a\n" + strings.Repeat("snapshot\npc: write other\n", 9) + "laptop: write d/a\nlog d since=s1"
	lists := 0
	got := editstest.Run(t, func(v *editstest.Volume, words []string, options map[string]string) ([]string, error) {
		log, err := readWrappedLog(v, words, options, func(m Moment) Moment { return countingMoment{m, &lists} })
		return describeLog(log), err
	}, input)
	if !strings.HasPrefix(got, "changed d/a by=laptop") || lists > 2 {
		t.Errorf("after %d listings, the log is\n%s", lists, got)
	}
}

func listLinks(file string, n int) string {
	var changes strings.Builder
	for i := range n {
		fmt.Fprintf(&changes, "; ln %s %d", file, i)
	}
	return changes.String()
}
