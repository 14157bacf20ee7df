package main

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"lcfs/test/bench/sharing"
)

// addAnswers adds the checked answers of one run.
func (f *figures) addAnswers(place string, more sharing.Answers) {
	if more.Checked == 0 {
		return
	}
	if f.Answers == nil {
		f.Answers = map[string]sharing.Answers{}
	}
	sum := f.Answers[place]
	sum.Add(more)
	f.Answers[place] = sum
}

// markFaults adds a place's wrong and stale answers in the row to the text of a cell.
func (f *figures) markFaults(text, place string) string {
	if f == nil || f.Answers[place].DescribeFaults() == "" {
		return text
	}
	return fmt.Sprintf("%s [%s]", text, f.Answers[place].DescribeFaults())
}

// printFaults explains the marks of markFaults, with an example for each.
func (r *results) printFaults(to io.Writer, places []place) error {
	var lines []string
	for _, p := range places {
		for _, f := range r.Rates {
			if a := f.Answers[p.name]; a.DescribeFaults() != "" {
				lines = append(lines, fmt.Sprintf("  %s, %s: %s\n", p.name, f.Row, a.Example))
			}
		}
	}
	if len(lines) == 0 {
		return nil
	}
	_, err := fmt.Fprintf(to, "[…]: the wrong and stale answers of all runs. Examples:\n%s", strings.Join(lines, ""))
	return err
}

// checkAnswers fails if a place has given a wrong or stale answer.
func (r *results) checkAnswers(place string) error {
	if slices.ContainsFunc(r.Rates, func(f *figures) bool { return f.Answers[place].DescribeFaults() != "" }) {
		return fmt.Errorf("%s has given wrong or stale answers; see the table", place)
	}
	return nil
}
