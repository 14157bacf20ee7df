package main

import (
	"encoding/xml"
	"fmt"
	"math"
	"slices"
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

// canvas collects the elements of a chart, column by column from the left.
type canvas struct {
	strings.Builder
	rows []string
	x    float64 // left edge of the next column
}

// drawChart draws the report as SVG. Each set-up has a column with its figures, and for each peer a
// column of bars. The null filesystem appears only beside a set-up that has no other peer.
func (r *report) drawChart() string {
	c := &canvas{rows: r.rows, x: margin}
	for i, row := range r.rows {
		c.drawText("", "start", c.x, rowTop(i), row)
	}
	c.x += textWidth(r.rows...) + gap
	for _, s := range r.setups {
		c.drawText("title", "start", c.x, firstRow-2*rowHeight-4, "lcfs, "+s.title)
		c.drawFigures(s)
		for _, peer := range s.peers {
			if peer != nullLabel || len(s.peers) == 1 {
				c.drawBars(s, peer)
			}
		}
	}
	width, y := max(c.x-gap+margin, minWidth), rowTop(len(r.rows))+rowHeight/2
	for _, note := range append([]string{chartLegend}, r.describeMethods()...) {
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
	for i := 0; i < len(r.rows); i += 2 {
		svg.drawRect("stripe", margin/2, rowTop(i), width-margin, rowHeight)
	}
	return svg.String() + c.String() + "</svg>\n"
}

// drawFigures adds a column with the medians of a set-up.
func (c *canvas) drawFigures(s *setup) {
	var figures []string
	for _, row := range c.rows {
		figures = append(figures, s.formatMedian(row))
	}
	c.x += textWidth(append(slices.Clone(figures), "lcfs, "+s.title)...)
	for i, figure := range figures {
		c.drawText("", "end", c.x, rowTop(i), figure)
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
	c.drawText("note", "middle", axis, firstRow-rowHeight-4, title)
	for i, row := range c.rows {
		r, ok := s.ratioToPeer(row, peer)
		if !ok {
			continue
		}
		text := fmt.Sprintf("%.2f×", r.Median)
		length, y := barLength(r), rowTop(i)+(rowHeight-barHeight)/2
		if length >= 0 {
			c.drawRect("ahead", axis, y, length, barHeight)
			c.drawText("", "end", axis-4, rowTop(i), text)
		} else {
			c.drawRect("behind", axis+length, y, -length, barHeight)
			c.drawText("", "start", axis+4, rowTop(i), text)
		}
	}
	c.drawRect("axis", axis-0.5, firstRow, 1, rowTop(len(c.rows))-firstRow)
	c.x = axis + right + gap
}

// barLength is negative for a ratio below 1.
func barLength(r ratio) float64 { return math.Log2(r.Median) * perDoubling }

func rowTop(i int) float64 { return firstRow + float64(i)*rowHeight }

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
	for _, word := range strings.Fields(text) {
		if last := len(lines) - 1; last >= 0 && textWidth(lines[last]+" "+word) <= width {
			lines[last] += " " + word
		} else {
			lines = append(lines, word)
		}
	}
	return lines
}
