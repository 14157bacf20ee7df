package main

import (
	"cmp"
	"encoding/xml"
	"fmt"
	"math"
	"strings"
	"unicode/utf8"
)

// The geometry of the chart, in pixels.
const (
	margin      = 14.0
	gap         = 14.0 // between columns
	rowHeight   = 18.0
	barHeight   = 12.0
	firstRow    = 50.0 // below the two lines of titles
	perDoubling = 22.0 // length of the bar for a ratio of 2
	ratioWidth  = 54.0 // room for the text of a ratio
	runeWidth   = 6.4  // a generous mean: the viewer chooses the font
	boldFactor  = 1.1
	minWidth    = 420.0
)

// chartStyle follows the viewer's colour scheme. The chart paints its own background, so it also
// stays readable on a page whose scheme is not the viewer's.
const chartStyle = `<style>
text{font:12px system-ui,Helvetica,Arial,sans-serif;fill:#1f2328}
.title{font-weight:600}.note{fill:#59636e}.page{fill:#fff}.stripe{fill:#f2f4f7}.axis{fill:#59636e}
.ahead{fill:#2f7ed8}.behind{fill:#e07b1a}
@media (prefers-color-scheme:dark){
text{fill:#e6edf3}.note,.axis{fill:#9ea7b3}.page{fill:#0d1117}.stripe{fill:#1a2029}}
</style>
`

const chartLegend = "Bars: the speed of lcfs as a multiple of the peer's, on a logarithmic scale. Above 1×, lcfs is faster."

// lineRowTitles explains the short names of rows behind a line.
var lineRowTitles = map[string]string{
	"python":                 "Python imports 8 packages",
	"epoch":                  "read 2,000 small files",
	"epoch, after a remount": "read 2,000 small files after a remount",
}

// canvas collects the elements of a chart: a panel for each report from the top, and its columns
// from the left.
type canvas struct {
	strings.Builder
	rows []string // of the current panel
	top  float64  // of the current panel
	x    float64  // left edge of the next column
}

// drawChart draws the reports as SVG.
func drawChart(reports []*report) string {
	c, width, notes := &canvas{}, minWidth, []string{chartLegend}
	var stripes []float64
	for _, r := range reports {
		heading, where := "", ""
		if r.line != "" {
			heading, where = "Behind a line of "+r.line, "Simulated line: "
		} else if len(reports) > 1 {
			heading, where = "On loopback", "Loopback: "
		}
		c.drawPanel(r, heading)
		for i := 0; i < len(r.rows); i += 2 {
			stripes = append(stripes, c.rowTop(i))
		}
		for _, method := range r.describeMethods() {
			notes = append(notes, where+method)
		}
		width, c.top = max(width, c.x-gap+margin), c.rowTop(len(r.rows))
	}
	y := c.top + rowHeight/2
	for _, note := range notes {
		for _, line := range wrapText(note, width-2*margin) {
			c.drawText("note", "start", margin, y, line)
			y += rowHeight
		}
	}
	height := y + margin/2

	svg := &canvas{}
	fmt.Fprintf(svg, `<svg xmlns="http://www.w3.org/2000/svg" width="%.0f" height="%.0f" viewBox="0 0 %.0[1]f %.0[2]f" role="img">`+
		"\n<title>The speed of lcfs beside its peers</title>\n%s", width, height, chartStyle)
	svg.drawRect("page", 0, 0, width, height)
	for _, y := range stripes {
		svg.drawRect("stripe", margin/2, y, width-margin, rowHeight)
	}
	return svg.String() + c.String() + "</svg>\n"
}

// drawPanel draws a report. Each set-up has a column with its figures, and for each peer a column
// of bars. The null filesystem appears only beside a set-up that has no other peer.
func (c *canvas) drawPanel(r *report, heading string) {
	c.rows = r.rows
	c.drawText("title", "start", margin, c.rowTop(-2)-4, heading)
	width := textWidth(heading) * boldFactor
	for i, row := range r.rows {
		if r.line != "" {
			row = cmp.Or(lineRowTitles[row], row)
		}
		c.drawText("", "start", margin, c.rowTop(i), row)
		width = max(width, textWidth(row))
	}
	c.x = margin + width + gap
	for _, s := range r.setups {
		if r.line == "" {
			c.drawColumn("lcfs, "+s.title, "", func(row string) string { return s.rows[row].formatMedian(s.place) })
		} else {
			for _, l := range append([]label{{s.place, "lcfs"}}, s.peers...) {
				c.drawColumn(l.title, "time", func(row string) string { return s.rows[row].formatMedian(l.place) })
				c.drawColumn("", "round trips",
					func(row string) string { return findRow(s.roundTrips, row).formatMedian(l.place) })
			}
		}
		for _, peer := range s.peers {
			if peer != nullLabel || len(s.peers) == 1 {
				c.drawBars(s, peer)
			}
		}
	}
}

// drawColumn adds a column with a figure for each row.
func (c *canvas) drawColumn(title, note string, format func(row string) string) {
	var figures []string
	for _, row := range c.rows {
		figures = append(figures, format(row))
	}
	c.x += max(textWidth(figures...), textWidth(title, note))
	c.drawText("title", "end", c.x, c.rowTop(-2)-4, title)
	c.drawText("note", "end", c.x, c.rowTop(-1)-4, note)
	for i, figure := range figures {
		c.drawText("", "end", c.x, c.rowTop(i), figure)
	}
	c.x += gap
}

// drawBars adds a column with the ratios of a set-up to a peer. A bar starts at the axis, which
// stands for 1, and its text is on the other side of the axis. All columns have the same scale.
func (c *canvas) drawBars(s *setup, peer label) {
	title := "vs " + peer.title
	left, right := ratioWidth, ratioWidth
	for _, row := range c.rows {
		if r, ok := s.ratioToPeer(row, peer); ok {
			left, right = max(left, -barLength(r)), max(right, barLength(r))
		}
	}
	axis := c.x + left
	c.drawText("note", "middle", axis, c.rowTop(-1)-4, title)
	for i, row := range c.rows {
		r, ok := s.ratioToPeer(row, peer)
		if !ok {
			continue
		}
		text := fmt.Sprintf("%.2f×", r.Median)
		length, y := barLength(r), c.rowTop(i)+(rowHeight-barHeight)/2
		if length >= 0 {
			c.drawRect("ahead", axis, y, length, barHeight)
			c.drawText("", "end", axis-4, c.rowTop(i), text)
		} else {
			c.drawRect("behind", axis+length, y, -length, barHeight)
			c.drawText("", "start", axis+4, c.rowTop(i), text)
		}
	}
	c.drawRect("axis", axis-0.5, c.rowTop(0), 1, float64(len(c.rows))*rowHeight)
	c.x = axis + right + gap
}

// barLength is negative for a ratio below 1.
func barLength(r ratio) float64 { return math.Log2(r.Median) * perDoubling }

func (c *canvas) rowTop(i int) float64 { return c.top + firstRow + float64(i)*rowHeight }

func (c *canvas) drawRect(class string, x, y, width, height float64) {
	fmt.Fprintf(c, `<rect class="%s" x="%.1f" y="%.1f" width="%.1f" height="%.1f"/>`+"\n", class, x, y, width, height)
}

// drawText writes a text into the row whose top edge is top.
func (c *canvas) drawText(class, anchor string, x, top float64, text string) {
	if text == "" {
		return
	}
	if class != "" {
		class = ` class="` + class + `"`
	}
	fmt.Fprintf(c, `<text%s x="%.1f" y="%.1f" text-anchor="%s">`, class, x, top+rowHeight-5, anchor)
	_ = xml.EscapeText(c, []byte(text)) // a strings.Builder never fails
	c.WriteString("</text>\n")
}

// textWidth estimates the width of the widest text.
func textWidth(texts ...string) (width float64) {
	for _, text := range texts {
		width = max(width, float64(utf8.RuneCountInString(text))*runeWidth)
	}
	return width
}

// wrapText breaks a text into lines of at most this width.
func wrapText(text string, width float64) (lines []string) {
	for word := range strings.FieldsSeq(text) {
		if last := len(lines) - 1; last >= 0 && textWidth(lines[last]+" "+word) <= width {
			lines[last] += " " + word
		} else {
			lines = append(lines, word)
		}
	}
	return lines
}
