package editstest

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/fs/internal/edits"
	"lcfs/internal/undoplan"
	"lcfs/pkg/lcfs"
)

var update = flag.Bool("update", false, "write the expected output of the scripts anew")

// A Query answers a line of a script. The line's words of the form KEY=VALUE are its options.
type Query func(v *Volume, words []string, options map[string]string) (output []string, err error)

// RunScripts runs testdata/*.txt.
func RunScripts(t *testing.T, query Query) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatal("no scripts", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			var all []string
			for _, blocks := range splitVolumes(string(text)) {
				got, requests := runBlocks(t, query, blocks, 0)
				if !*update && !slices.Equal(got, blocks) {
					t.Errorf("%s has:\n%s\n\ngot:\n%s", file, strings.Join(blocks, "\n\n"), strings.Join(got, "\n\n"))
				}
				for n := range requests {
					runBlocks(t, query, got, n+1)
				}
				all = append(all, got...)
			}
			if *update {
				if err := os.WriteFile(file, []byte(strings.Join(all, "\n\n")+"\n"), 0o644); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

// Run returns the output of lines that are too many for a script.
func Run(t *testing.T, query Query, input string) string {
	got, _ := runBlocks(t, query, []string{input}, 0)
	return strings.TrimPrefix(got[0], input+"\n----\n")
}

// splitVolumes returns the blocks of each volume.
func splitVolumes(script string) (volumes [][]string) {
	for block := range strings.SplitSeq(strings.TrimSpace(script), "\n\n") {
		if len(volumes) == 0 || strings.HasPrefix(block, "#") {
			volumes = append(volumes, nil)
		}
		volumes[len(volumes)-1] = append(volumes[len(volumes)-1], block)
	}
	return volumes
}

// runBlocks returns the blocks with their output. Unless failAt is 0, the request with this number
// fails, and ends the run.
func runBlocks(t *testing.T, query Query, blocks []string, failAt int) (got []string, requests int) {
	synctest.Test(t, func(t *testing.T) {
		v, minute := newVolume(failAt), time.Now()
		for _, block := range blocks {
			input, _, _ := strings.Cut(block, "\n----")
			output := []string{input, "----"}
			for line := range strings.Lines(input) {
				if strings.HasPrefix(line, "#") {
					continue
				}
				minute = minute.Add(time.Minute)
				time.Sleep(time.Until(minute))
				lines, err := v.runLine(query, expandAside(strings.TrimSpace(line)))
				if failAt > 0 && v.requests >= failAt {
					if err == nil || !errors.Is(err, errPlanted) && !strings.Contains(block, err.Error()) {
						t.Errorf("%s\nrequest %d fails, but the query returns %v", input, failAt, err)
					}
					return
				}
				if output = append(output, lines...); err != nil {
					output = append(output, "error: "+err.Error())
				}
			}
			got = append(got, shortenAside(strings.Join(output, "\n")))
		}
		requests = v.requests
	})
	return got, requests
}

func (v *Volume) runLine(query Query, line string) (output []string, err error) {
	head, rest, _ := strings.Cut(line, ": ")
	switch words := strings.Fields(head); words[0] {
	case "unrecorded":
		defer func(kept []edits.Edit) { v.edits = kept }(slices.Clone(v.edits))
		return v.runLine(query, words[1]+": "+rest)
	case "snapshot":
		v.takeSnapshot()
	case "old":
		v.first = 0
	case "new":
		v.first = uint64(len(v.snapshots) + 1)
	case "forgotten":
		v.forgotten[uint64(slices.Index(machines, words[1]))]++
	case "fail":
		v.addHook(words[1:], hook{err: lcfs.E("read", errorKinds[rest], nil)})
	case "after":
		v.addHook(words[1:], hook{run: func() { _, _ = v.runLine(query, rest) }})
	case "requests":
		var counts []string
		for _, verb := range slices.Sorted(maps.Keys(v.counts)) {
			counts = append(counts, fmt.Sprint(verb, "=", v.counts[verb]))
		}
		clear(v.counts)
		return []string{"requests: " + strings.Join(counts, " ")}, nil
	default:
		if rest == "" {
			words, options := splitOptions(words)
			return query(v, words, options)
		}
		for change := range strings.SplitSeq(rest, ";") {
			v.Change(head, strings.Fields(change)...)
		}
	}
	return nil, nil
}

func splitOptions(all []string) (words []string, options map[string]string) {
	options = map[string]string{}
	for _, word := range all {
		if key, value, ok := strings.Cut(word, "="); ok {
			options[key] = value
		} else {
			words = append(words, word)
		}
	}
	return words, options
}

// start is the time at which package synctest begins.
var start = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

// FormatTime returns a time as the scripts write it, or "" for the zero time.
func FormatTime(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	seconds := int(t.Sub(start).Seconds())
	return fmt.Sprintf("%d:%02d", seconds/60, seconds%60)
}

// ParseTime is the reverse of FormatTime. Any other text gives the zero time.
func ParseTime(text string) time.Time {
	var minutes, seconds time.Duration
	if _, err := fmt.Sscanf(text, "%d:%d", &minutes, &seconds); err != nil {
		return time.Time{}
	}
	return start.Add(minutes*time.Minute + seconds*time.Second)
}

// FormatLine adds " KEY=VALUE" to a text for each pair of key and value, unless the value is empty.
func FormatLine(text string, pairs ...string) string {
	for pair := range slices.Chunk(pairs, 2) {
		if pair[1] != "" {
			text += " " + pair[0] + "=" + pair[1]
		}
	}
	return text
}

// FormatPath ends the path of a directory with a slash.
func FormatPath(path string, isDir bool) string {
	if path = cmp.Or(path, "."); isDir {
		return path + "/"
	}
	return path
}

var (
	shortAside = regexp.MustCompile(`~\d+`)
	longAside  = regexp.MustCompile(regexp.QuoteMeta(undoplan.AsideMark) + `2000-01-01_00\.0?(\d+)\.\d\d`)
)

func expandAside(text string) string {
	return shortAside.ReplaceAllStringFunc(text, func(short string) string {
		return undoplan.AsideMark + ParseTime(short[1:]+":00").Format(undoplan.AsideLayout)
	})
}

func shortenAside(text string) string { return longAside.ReplaceAllString(text, "~$1") }
