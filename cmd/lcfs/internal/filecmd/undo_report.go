package filecmd

import (
	"bufio"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"
	"unicode/utf8"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/internal/undoplan"
	"lcfs/pkg/units"
)

// undoReport is the JSON form of a plan, and of its outcome.
type undoReport struct {
	Machine   string                   `json:"machine"`
	Snapshot  string                   `json:"snapshot"`
	Since     time.Time                `json:"since"`
	DryRun    bool                     `json:"dry_run"`
	Done      bool                     `json:"done"` // all steps have succeeded
	Changes   []undoneChange           `json:"changes"`
	Counts    map[undoplan.Outcome]int `json:"counts"`
	Failed    []failedStep             `json:"failed,omitempty"`
	Forgotten int64                    `json:"forgotten,omitempty"`
	Active    bool                     `json:"active,omitempty"`
}

// undoneChange is an undoplan.Item with absolute paths.
type undoneChange struct {
	Action    undoplan.Outcome `json:"action"`
	Path      string           `json:"path"`
	PathBytes []byte           `json:"path_base64,omitempty"` // only if the path is not UTF-8
	IsDir     bool             `json:"directory,omitempty"`
	From      string           `json:"from,omitempty"`
	Aside     string           `json:"kept_as,omitempty"`
	Snapshot  string           `json:"snapshot,omitempty"`
	Machine   string           `json:"machine,omitempty"`
	Time      time.Time        `json:"time,omitzero"`
	Reason    string           `json:"reason,omitempty"`
}

type failedStep struct {
	Path  string `json:"path"`
	Error string `json:"error"`
}

// undoOutcomes has the words for each outcome, in the order of the plan's text.
var undoOutcomes = []struct {
	undoplan.Outcome
	label, counted string
	needsCare      bool // the text lists all of these
}{
	{undoplan.ComesBack, "comes back", "to bring back", false},
	{undoplan.Replaced, "to replace", "to replace", false},
	{undoplan.MovesBack, "moves back", "to move back", false},
	{undoplan.GetsPermissions, "mode, owner", "to get mode and owner", false},
	{undoplan.IsSetAside, "set aside", "to set aside", false},
	{undoplan.Stays, "stays", "in conflict", true},
	{undoplan.Lost, "lost", "lost", true},
	{undoplan.Unknown, "unknown", "unknown", true},
}

func newUndoReport(plan *undoplan.Plan, mount, machine string, dry bool) undoReport {
	r := undoReport{Machine: machine, Snapshot: plan.Snapshot, Since: plan.Taken, DryRun: dry,
		Changes: []undoneChange{}, Counts: map[undoplan.Outcome]int{}, Forgotten: plan.Forgotten,
		Active: plan.Active}
	r.addItems(mount, plan.Items)
	return r
}

func labelOf(outcome undoplan.Outcome) (label string) {
	for _, o := range undoOutcomes {
		if o.Outcome == outcome {
			label = o.label
		}
	}
	return label
}

// addItems returns the new changes.
func (r *undoReport) addItems(mount string, items []undoplan.Item) []undoneChange {
	join := func(path undoplan.Path) string {
		if path == "" {
			return ""
		}
		return filepath.Join(mount, string(path))
	}
	for _, i := range items {
		c := undoneChange{Action: i.Outcome, Path: filepath.Join(mount, string(i.Path)), IsDir: i.IsDir,
			From: join(i.From), Aside: join(i.Aside), Snapshot: i.Snapshot, Machine: i.Machine, Time: i.Time,
			Reason: i.Reason}
		if !utf8.ValidString(c.Path) {
			c.PathBytes = []byte(c.Path)
		}
		r.Changes = append(r.Changes, c)
		r.Counts[c.Action]++
	}
	return r.Changes[len(r.Changes)-len(items):]
}

// printPlan lists the changes. Unless whole is set, it lists only the first ones of each kind that
// needs no care.
func (r *undoReport) printPlan(w io.Writer, whole bool) error {
	const shown = filesShown / 3
	out := bufio.NewWriter(w)
	fmt.Fprintf(out, "since snapshot %s, taken %s:\n", cli.Escape(r.Snapshot), r.Since.Local().Format(time.DateTime))
	var counts []string
	for _, o := range undoOutcomes {
		listed := 0
		for _, c := range r.Changes {
			if c.Action == o.Outcome && (whole || o.needsCare || listed < shown) {
				fmt.Fprintf(out, "  %-11s %s\n", o.label, cli.Escape(c.describe(r.Snapshot)))
				listed++
			}
		}
		if more := r.Counts[o.Outcome] - listed; more > 0 {
			fmt.Fprintf(out, "  %-11s %d more, which --dry-run lists\n", o.label, more)
		}
		if listed > 0 {
			counts = append(counts, fmt.Sprint(r.Counts[o.Outcome], " ", o.counted))
		}
	}
	if r.Forgotten > 0 {
		fmt.Fprintf(out, "  %-11s %s anywhere in the volume, which the masters have not recorded\n",
			"unknown", units.Count(r.Forgotten, "change"))
	}
	if len(counts) == 0 {
		counts = []string{"nothing to undo"}
	}
	fmt.Fprintln(out, strings.Join(counts, ", "))
	return out.Flush()
}

// describe returns the path of a change, and its reason. It names any snapshot but the base.
func (c undoneChange) describe(base string) string {
	text, at := c.Path, ""
	if c.IsDir {
		text += "/"
	}
	if !c.Time.IsZero() {
		at = " (" + c.Time.Local().Format(time.DateTime) + ")"
	}
	switch {
	case c.Reason != "":
		return text + ": " + c.Reason
	case c.Action == undoplan.Stays:
		return text + ": " + c.Machine + " changed it later" + at
	case c.Action == undoplan.Lost:
		return text + ": no snapshot has the version of " + c.Machine + at
	case c.From != "":
		return text + ", from " + c.From
	case c.Snapshot != "" && c.Snapshot != base:
		return text + ", from snapshot " + c.Snapshot
	}
	return text
}
