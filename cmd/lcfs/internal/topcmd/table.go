package topcmd

import (
	"slices"
	"strings"
	"unicode"

	"golang.org/x/text/width"
)

const (
	gap       = "  " // between columns
	ellipsis  = ".."
	narrowest = 8 // a column shrinks no further
)

type column struct {
	title     string
	isNumber  bool
	mayShrink bool
}

// table has cells of printable text.
type table struct {
	columns []column
	rows    [][]string
}

// format returns the titles and the rows. It shrinks the widest columns until the lines fit.
func (t *table) format(limit int) (lines []string) {
	var titles []string
	for _, c := range t.columns {
		titles = append(titles, c.title)
	}
	rows := slices.Concat([][]string{titles}, t.rows)
	widths := t.chooseWidths(rows, limit)
	for _, row := range rows {
		cells := make([]string, len(row))
		for i, text := range row {
			text = shorten(text, widths[i])
			padding := strings.Repeat(" ", widths[i]-measure(text))
			cells[i] = text + padding
			if t.columns[i].isNumber {
				cells[i] = padding + text
			}
		}
		lines = append(lines, strings.TrimRight(strings.Join(cells, gap), " "))
	}
	return lines
}

func (t *table) chooseWidths(rows [][]string, limit int) []int {
	widths, total := make([]int, len(t.columns)), -len(gap)
	for i := range widths {
		for _, row := range rows {
			widths[i] = max(widths[i], measure(row[i]))
		}
		total += widths[i] + len(gap)
	}
	for ; total > limit; total-- {
		widest, most := -1, narrowest
		for i, c := range t.columns {
			if c.mayShrink && widths[i] > most {
				widest, most = i, widths[i]
			}
		}
		if widest < 0 {
			break
		}
		widths[widest]--
	}
	return widths
}

// measure returns the columns that text takes on a terminal.
func measure(text string) (columns int) {
	for _, r := range text {
		switch kind := width.LookupRune(r).Kind(); {
		case unicode.In(r, unicode.Mn, unicode.Me):
		case kind == width.EastAsianWide, kind == width.EastAsianFullwidth:
			columns += 2
		default:
			columns++
		}
	}
	return columns
}

// shorten removes the middle of a text that takes more columns than limit.
func shorten(text string, limit int) string {
	if measure(text) <= limit {
		return text
	}
	runes := []rune(text)
	head := string(takeColumns(runes, (limit-len(ellipsis))/2)) + ellipsis
	slices.Reverse(runes)
	tail := takeColumns(runes, limit-measure(head))
	slices.Reverse(tail)
	return head + string(tail)
}

// takeColumns returns the first runes that fit into some columns.
func takeColumns(runes []rune, columns int) []rune {
	for i, r := range runes {
		if columns -= measure(string(r)); columns < 0 {
			return runes[:i]
		}
	}
	return runes
}

// wrap breaks a sentence into lines at its spaces.
func wrap(text string, limit int) (lines []string) {
	for word := range strings.SplitSeq(text, " ") {
		word = shorten(word, max(limit, narrowest))
		if last := len(lines) - 1; last >= 0 && measure(lines[last])+measure(word) < limit {
			lines[last] += " " + word
		} else {
			lines = append(lines, word)
		}
	}
	return lines
}
