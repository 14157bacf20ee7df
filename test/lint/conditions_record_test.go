package lint

import (
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
)

const (
	flawRecordFile   = "testdata/conditions.txt"
	flawRecordHeader = "# Conditions to rewrite: with four or more operands, with && inside ||, with a hidden statement.\n"
	fixFlawRecord    = "go test ./test/lint -run TestConditions -fix"
)

type flawCounts [flawKinds]int

// flawRecord has the counts of each file with a flaw.
type flawRecord map[string]flawCounts

// TestConditions keeps the flaws of the product's conditions from becoming more. The record has the
// counts of each file, so that a failure names the place. -fix writes the present counts, unless a
// total has risen: conditions may go, or move with their functions.
func TestConditions(t *testing.T) {
	recorded, present, lines := readFlawRecord(t), flawRecord{}, map[string]flawLines{}
	for name, src := range readTree(t) {
		if isProductSource(name) {
			lines[name] = findFlaws(t, name, src)
			present[name] = lines[name].count()
		}
	}
	maps.DeleteFunc(present, func(_ string, counts flawCounts) bool { return counts == flawCounts{} })
	t.Logf("the totals are %v", present.sum())

	problems := listNewFlaws(recorded, present, lines)
	for _, problem := range problems {
		t.Error(problem)
	}
	switch {
	case len(problems) > 0, maps.Equal(recorded, present):
	case *fix:
		writeFlawRecord(t, present)
	default:
		t.Errorf("%s is outdated, as conditions have gone or moved; run %s", flawRecordFile, fixFlawRecord)
	}
}

func TestListNewFlaws(t *testing.T) {
	recorded := flawRecord{"a.go": {2, 0, 1}, "b.go": {1, 0, 0}}
	lines := map[string]flawLines{"b.go": {{7, 9}}, "c.go": {hiddenStatement: {5}}}
	for name, c := range map[string]struct {
		present flawRecord
		want    []string
	}{
		"same":  {recorded, nil},
		"fewer": {flawRecord{"a.go": {1, 0, 0}}, nil},
		"moved": {flawRecord{"a.go": {1, 0, 1}, "b.go": {2, 0, 0}}, nil},
		"more": {flawRecord{"a.go": {2, 0, 1}, "b.go": {2, 0, 0}},
			[]string{"b.go, 1 of the lines [7 9]: " + flawRemedies[manyOperands]}},
		"another kind": {flawRecord{"a.go": {0, 0, 1}, "c.go": {0, 0, 1}},
			[]string{"c.go, 1 of the lines [5]: " + flawRemedies[hiddenStatement]}},
	} {
		if got := listNewFlaws(recorded, c.present, lines); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// isProductSource also counts the files for other systems than Linux.
func isProductSource(name string) bool {
	isTest := strings.HasSuffix(name, "_test.go") || within(name, "test")
	return path.Ext(name) == ".go" && !isTest
}

// listNewFlaws names the files that have gained a flaw whose total has risen.
func listNewFlaws(recorded, present flawRecord, lines map[string]flawLines) (problems []string) {
	for f := range flawKinds {
		if present.sum()[f] <= recorded.sum()[f] {
			continue
		}
		for _, name := range slices.Sorted(maps.Keys(present)) {
			if added := present[name][f] - recorded[name][f]; added > 0 {
				problems = append(problems, fmt.Sprintf("%s, %d of the lines %v: %s", name, added, lines[name][f],
					flawRemedies[f]))
			}
		}
	}
	return problems
}

func (l flawLines) count() (counts flawCounts) {
	for f := range flawKinds {
		counts[f] = len(l[f])
	}
	return counts
}

func (r flawRecord) sum() (total flawCounts) {
	for _, counts := range r {
		for f := range flawKinds {
			total[f] += counts[f]
		}
	}
	return total
}

func readFlawRecord(t *testing.T) flawRecord {
	t.Helper()
	text, err := os.ReadFile(flawRecordFile)
	if err != nil {
		t.Fatal(err)
	}
	record := flawRecord{}
	for line := range strings.Lines(strings.TrimPrefix(string(text), flawRecordHeader)) {
		var name string
		var c flawCounts
		if _, err := fmt.Sscan(line, &c[manyOperands], &c[missingBrackets], &c[hiddenStatement], &name); err != nil {
			t.Fatalf("%s has the line %q: %v", flawRecordFile, line, err)
		}
		record[name] = c
	}
	return record
}

func writeFlawRecord(t *testing.T, record flawRecord) {
	t.Helper()
	text := []byte(flawRecordHeader)
	for _, name := range slices.Sorted(maps.Keys(record)) {
		c := record[name]
		text = fmt.Appendln(text, c[manyOperands], c[missingBrackets], c[hiddenStatement], name)
	}
	if err := os.WriteFile(flawRecordFile, text, 0o644); err != nil {
		t.Fatal(err)
	}
}
