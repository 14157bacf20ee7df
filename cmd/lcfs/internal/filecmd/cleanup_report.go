package filecmd

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/internal/undoplan"
)

// cleanUpReport is the JSON form of a clean-up.
type cleanUpReport struct {
	DryRun  bool           `json:"dry_run"`
	Done    bool           `json:"done"` // each file is removed or spared
	Changes []cleanedFile  `json:"changes"`
	Counts  map[string]int `json:"counts"`
	Loss    string         `json:"loss,omitempty"` // why files may hold remains
	Failed  []failedStep   `json:"failed,omitempty"`
}

type cleanedFile struct {
	Action    string           `json:"action"`
	Path      string           `json:"path"`
	PathBytes []byte           `json:"path_base64,omitempty"` // only if the path is not UTF-8
	IsDir     bool             `json:"directory,omitempty"`
	Reason    undoplan.Verdict `json:"reason"`
	Machine   string           `json:"machine,omitempty"`
	Snapshot  string           `json:"snapshot,omitempty"`
}

// verdictTexts has the words for each verdict. WHO stands for the machine or the snapshot.
var verdictTexts = map[undoplan.Verdict]string{
	undoplan.HasCopy:        ": snapshot WHO has it",
	undoplan.IsDamage:       ": the work of WHO",
	undoplan.HasLink:        ": it keeps another name",
	undoplan.IsOpen:         ": it is open on WHO",
	undoplan.HasArrived:     ": WHO has put it there after the rest was set aside",
	undoplan.HasChanged:     ": WHO has changed it since it was set aside",
	undoplan.IsOnlyCopy:     ": it may be the only copy of the work of WHO",
	undoplan.MayHoldRemains: ": it may hold the remains of lost work",
	undoplan.IsOfOtherRun:   ": another run has set it aside; without --until, it counts as the work of WHO",
	undoplan.IsUnfinished:   ": 'lcfs undo' has yet to move it back",
	undoplan.IsUnknown:      ": it is damaged, or lies in a project without snapshots",
}

func (c *cleanUp) newReport() cleanUpReport {
	r := cleanUpReport{DryRun: c.dry, Done: c.done, Changes: []cleanedFile{}, Counts: map[string]int{},
		Loss: c.loss, Failed: c.failed}
	for _, f := range c.files {
		e := cleanedFile{Action: "remove", Path: filepath.Join(c.place.Mount, string(f.Path)), IsDir: isDirectory(&f),
			Reason: f.Verdict, Machine: f.Machine, Snapshot: f.CopyIn}
		if f.Verdict.Spares() {
			e.Action = "spare"
		}
		if !utf8.ValidString(e.Path) {
			e.PathBytes = []byte(e.Path)
		}
		r.Changes = append(r.Changes, e)
		r.Counts[e.Action]++
	}
	return r
}

func (c *cleanUp) countFiles() (removed, spared int) {
	for _, f := range c.files {
		if f.Verdict.Spares() {
			spared++
		}
	}
	return len(c.files) - spared, spared
}

// printPlan lists all spared files. Only a dry run lists all others.
func (c *cleanUp) printPlan(w io.Writer) error {
	out := bufio.NewWriter(w)
	removed, spared := c.countFiles()
	listed, unique := 0, 0
	for _, f := range c.files {
		if f.Verdict == undoplan.IsDamage || f.Verdict == undoplan.IsDiscarded {
			unique++
		}
		if !f.Verdict.Spares() && (c.dry && !c.asJSON || listed < filesShown) {
			c.printFile(out, &f)
			listed++
		}
	}
	if listed < removed {
		fmt.Fprintf(out, "  to remove   %d more, which --dry-run lists\n", removed-listed)
	}
	for _, remains := range []bool{true, false} { // the remains may be so many that they hide the others
		for _, f := range c.files {
			if f.Verdict.Spares() && (f.Verdict == undoplan.MayHoldRemains) == remains {
				c.printFile(out, &f)
			}
		}
	}
	if slices.ContainsFunc(c.files, func(f undoplan.AsideFile) bool { return f.Verdict == undoplan.MayHoldRemains }) {
		fmt.Fprintf(out, "Work may be lost: %s.\nIf you miss nothing, add --accept-losses.\n", cli.Escape(c.loss))
	}
	switch {
	case len(c.files) == 0:
		fmt.Fprintln(out, "nothing to clean up")
	case unique > 0:
		fmt.Fprintf(out, "%d to remove, of which %d may exist nowhere else; %d spared\n", removed, unique, spared)
	default:
		fmt.Fprintf(out, "%d to remove, %d spared\n", removed, spared)
	}
	return out.Flush()
}

func (c *cleanUp) printFile(out io.Writer, f *undoplan.AsideFile) {
	label, who, text := "to remove", cmp.Or(f.CopyIn, f.Machine), filepath.Join(c.place.Mount, string(f.Path))
	if f.Verdict.Spares() {
		label, who = "spared", cmp.Or(f.Machine, "a program")
	}
	if isDirectory(f) {
		text += "/"
	}
	fmt.Fprintf(out, "  %-11s %s\n", label, cli.Escape(text+strings.Replace(verdictTexts[f.Verdict], "WHO", who, 1)))
}
