package topcmd

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/internal/top"
	"lcfs/pkg/units"
)

// size is the room on a terminal.
type size struct{ width, height int }

var unlimited = size{math.MaxInt, math.MaxInt}

func (s size) withoutHeight() size { return size{s.width, unlimited.height} }

// layOut returns the lines that show a report. It drops the last rows of tables that do not fit.
func layOut(r *top.Report, room size) []string {
	tables := []*table{listPrograms(r), listDirs(r), listContested(r)}
	tables = slices.DeleteFunc(tables, func(t *table) bool { return len(t.rows) == 0 })
	head := wrap(describeSample(r), room.width)
	if len(r.Programs) == 0 {
		head = append(head, wrap(describeIdleMount(r), room.width)...)
	}
	var foot []string
	if r.Remedy != "" {
		foot = append([]string{""}, wrap(r.Remedy, room.width)...)
	}
	const linesAboveRows = 2 // an empty one, and the titles
	fitRows(tables, room.height-len(head)-len(foot)-linesAboveRows*len(tables))
	lines := head
	for _, t := range tables {
		lines = append(append(lines, ""), t.format(room.width)...)
	}
	lines = append(lines, foot...)
	for i, line := range lines { // a narrow terminal loses the last columns
		lines[i] = string(takeColumns([]rune(line), room.width))
	}
	return lines[:min(len(lines), room.height)]
}

// fitRows shortens the longest tables until all have at most so many rows, or one row each.
func fitRows(tables []*table, limit int) {
	rows := 0
	for _, t := range tables {
		rows += len(t.rows)
	}
	for ; rows > max(limit, len(tables)); rows-- {
		longest := slices.MaxFunc(tables, func(a, b *table) int { return cmp.Compare(len(a.rows), len(b.rows)) })
		longest.rows = longest.rows[:len(longest.rows)-1]
	}
}

func describeSample(r *top.Report) string {
	text := cli.Escape(r.Mount) + " at " + r.At.Local().Format("15:04:05")
	if !r.AllUsers {
		text += ", your programs"
	}
	text += ": " + formatCount(r.Total.Calls) + " calls/s"
	if r.Leader.Answers {
		text += ", round trip to the leader " + formatSeconds(r.Leader.RoundTrip)
	}
	return text
}

func describeIdleMount(r *top.Report) string {
	if r.AllUsers {
		return "No program has sent a call to the mount."
	}
	return "None of your programs has sent a call to the mount. Root sees all programs."
}

var loadColumns = []column{{title: "CALLS/s", isNumber: true}, {title: "READ/s", isNumber: true},
	{title: "WRITE/s", isNumber: true}, {title: "WAIT/s", isNumber: true}, {title: "CAUSE"}}

func formatLoad(l top.Load) []string {
	wait, cause := "-", "-"
	if l.Wait >= 0.0001 {
		wait, cause = formatSeconds(l.Wait), string(l.Cause)
	}
	return []string{formatCount(l.Calls), formatBytes(l.Read), formatBytes(l.Written), wait, cause}
}

func listPrograms(r *top.Report) *table {
	t := &table{columns: slices.Concat([]column{{title: "PROGRAM", mayShrink: true}, {title: "USER", mayShrink: true},
		{title: "PID", isNumber: true}}, loadColumns)}
	for _, p := range r.Programs {
		name, pid := cli.Escape(p.Name), strconv.Itoa(int(p.PID))
		if p.PID == 0 {
			name, pid = "(unknown)", "-"
		} else if p.Processes > 1 {
			name += fmt.Sprintf(" (%d)", p.Processes)
		}
		t.rows = append(t.rows, slices.Concat([]string{name, cli.Escape(cmp.Or(p.User, "-")), pid}, formatLoad(p.Load)))
	}
	return t
}

func listDirs(r *top.Report) *table {
	t := &table{columns: slices.Concat([]column{{title: "DIRECTORY", mayShrink: true}}, loadColumns)}
	for _, d := range r.Dirs {
		t.rows = append(t.rows, slices.Concat([]string{formatLocation(d.Location)}, formatLoad(d.Load)))
	}
	return t
}

func listContested(r *top.Report) *table {
	t := &table{columns: []column{{title: "CONTESTED DIRECTORY", mayShrink: true}, {title: "RECALLS/s", isNumber: true},
		{title: "MACHINES", mayShrink: true}}}
	for _, d := range r.Contested {
		var mounts []string
		for _, m := range d.Others {
			host, _, _ := strings.Cut(m.Place, ":")
			mounts = append(mounts, cli.Escape(host))
		}
		if d.ThisMount {
			mounts = append(mounts, "this one")
		}
		if more := d.Mounts - len(mounts); more > 0 {
			mounts = append(mounts, units.Count(more, "other"))
		}
		t.rows = append(t.rows, []string{formatLocation(d.Location), formatCount(d.Recalls), strings.Join(mounts, ", ")})
	}
	return t
}

func formatLocation(l top.Location) string {
	if l.Path == "" {
		return fmt.Sprintf("(inode %d)", l.Ino)
	}
	return cli.Escape(l.Path)
}

func formatCount(n float64) string {
	if n > 0 && n < 9.95 {
		return fmt.Sprintf("%.1f", n)
	}
	return fmt.Sprintf("%.0f", n)
}

func formatBytes(n float64) string {
	if n == 0 {
		return "-"
	}
	return cli.Size(uint64(math.Ceil(n)))
}
