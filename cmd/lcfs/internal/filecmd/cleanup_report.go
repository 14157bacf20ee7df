package filecmd

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"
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
	Failed  []failedStep   `json:"failed,omitempty"`

	// These describe the snapshot that keeps the removed files.
	Snapshot       string    `json:"snapshot,omitempty"`
	Expires        time.Time `json:"expires,omitzero"`
	RestoreCommand string    `json:"restore_command,omitempty"`
	DeleteCommand  string    `json:"delete_command,omitempty"`
	Unsaved        int       `json:"unsaved,omitempty"` // counts the removed files that it lacks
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
	undoplan.HasCopy:    ": snapshot WHO has it",
	undoplan.IsDamage:   ": the work of WHO",
	undoplan.HasLink:    ": it keeps another name",
	undoplan.IsOpen:     ": it is open on WHO",
	undoplan.HasArrived: ": WHO has put it there after the rest was set aside",
	undoplan.HasChanged: ": WHO has changed it since it was set aside",
	undoplan.IsOnlyCopy: ": it may be the only copy of the work of WHO",
	undoplan.IsUnknown:  ": it is damaged, or lies in a project without snapshots",
}

func (c *cleanUp) newReport() cleanUpReport {
	r := cleanUpReport{DryRun: c.dry, Done: c.done, Changes: []cleanedFile{}, Counts: map[string]int{},
		Failed: c.failed, Snapshot: c.snapshot.Name, Expires: c.snapshot.Expires, Unsaved: c.unsaved}
	if r.Snapshot != "" {
		r.RestoreCommand, r.DeleteCommand = restoreCommand, c.describeDeletion()
	}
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
	listed, listsAll := 0, c.dry && !c.asJSON
	for _, f := range c.files {
		if !f.Verdict.Spares() && (listsAll || listed < filesShown) {
			c.printFile(out, &f)
			listed++
		}
	}
	if listed < removed {
		fmt.Fprintf(out, "  to remove   %d more, which --dry-run lists\n", removed-listed)
	}
	for _, f := range c.files {
		if f.Verdict.Spares() {
			c.printFile(out, &f)
		}
	}
	switch {
	case len(c.files) == 0:
		fmt.Fprintln(out, "nothing to clean up")
	case c.discard && removed > 0:
		fmt.Fprintf(out, "%d to remove, even if no snapshot can keep them; %d spared\n", removed, spared)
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
