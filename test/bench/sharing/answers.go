package sharing

import (
	"cmp"
	"fmt"
	"strings"
	"time"
)

// Answers counts the results that a load has checked.
type Answers struct {
	Checked int `json:"checked"`
	// Wrong counts failed calls, wrong bytes, and missing or surplus files, jobs and lines.
	Wrong int `json:"wrong,omitempty"`
	// Stale counts the answers that did not yet show a finished change of another mount.
	Stale   int    `json:"stale,omitempty"`
	Example string `json:"example,omitempty"` // of a wrong or stale answer
}

// Add adds further answers.
func (a *Answers) Add(more Answers) {
	a.Checked += more.Checked
	a.Wrong += more.Wrong
	a.Stale += more.Stale
	a.Example = cmp.Or(a.Example, more.Example)
}

// DescribeFaults returns a text such as "3 stale of 70", or "" if all answers were right.
func (a Answers) DescribeFaults() string {
	var faults []string
	if a.Wrong > 0 {
		faults = append(faults, fmt.Sprint(a.Wrong, " wrong"))
	}
	if a.Stale > 0 {
		faults = append(faults, fmt.Sprint(a.Stale, " stale"))
	}
	if len(faults) == 0 {
		return ""
	}
	return fmt.Sprint(strings.Join(faults, " and "), " of ", a.Checked)
}

// check counts an answer, which is wrong unless err is nil.
func (a *Answers) check(err error) {
	a.Checked++
	if err != nil {
		a.Add(Answers{Wrong: 1, Example: err.Error()})
	}
}

// checkFresh counts an answer, which is stale unless err is nil.
func (a *Answers) checkFresh(err error) {
	a.Checked++
	if err != nil {
		a.Add(Answers{Stale: 1, Example: err.Error()})
	}
}

// compareItems checks that got has the items of want, in any order. A damaged item is both missing
// and surplus, and counts once.
func compareItems(kind string, got, want []string) Answers {
	balance := map[string]int{}
	for _, item := range got {
		balance[item]++
	}
	for _, item := range want {
		balance[item]--
	}
	missing, surplus := 0, 0
	example := ""
	for item, n := range balance {
		if n != 0 {
			example = strings.TrimSpace(item)
		}
		missing += max(-n, 0)
		surplus += max(n, 0)
	}
	a := Answers{Checked: max(len(got), len(want)), Wrong: max(missing, surplus)}
	if a.Wrong > 0 {
		a.Example = fmt.Sprintf("%d of %d %s are missing, and %d are surplus, such as %.20q",
			missing, len(want), kind, surplus, example)
	}
	return a
}

// verify inspects the result of a phase, and adds the answers to its figure. A fault that is gone
// after CacheTime was only a stale answer.
func (r *run) verify(f *Figure, inspect func() Answers) {
	a := inspect()
	if a.Wrong > 0 {
		time.Sleep(r.CacheTime)
		first := a
		a = inspect()
		a.Checked = max(a.Checked, first.Checked)
		a.Stale = max(first.Wrong-a.Wrong, 0)
		a.Example = cmp.Or(a.Example, first.Example)
	}
	f.Answers.Add(a)
}

// verifyFiles has the visitor check that the tree dir has these files, and no others.
func (r *run) verifyFiles(f *Figure, dir string, want []string) {
	r.verify(f, func() Answers {
		got, err := listFiles(r.path(visitor, dir))
		a := compareItems("files", got, want)
		a.check(err)
		return a
	})
}
