package sharing

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// measureLocally runs a row with one directory in place of all mounts. The number of operations
// ends each phase, not the time. afterPhase gets the name of each phase, and the directory.
func measureLocally(t *testing.T, row Row, afterPhase func(phase, top string)) []*Figure {
	t.Helper()
	top := t.TempDir()
	c := Config{Duration: time.Hour, MaxOperations: 10}
	for i := range c.Mounts {
		c.Mounts[i] = top
	}
	c.Meter = func(name, _ string, phase func() float64) error {
		phase()
		afterPhase(name, top)
		return nil
	}
	figures, err := row.Measure(c)
	if err != nil {
		t.Fatal(err)
	}
	if left, err := os.ReadDir(top); err != nil || len(left) > 0 {
		t.Errorf("%s has left %v, %v", row.Name, left, err)
	}
	return figures
}

// TestRows finds no fault in a local directory, and the 26 rates of the mean.
func TestRows(t *testing.T) {
	rates := 0
	for _, row := range Rows {
		figures := measureLocally(t, row, func(string, string) {})
		if first := figures[0]; first.Value <= 0 || first.Answers.Checked == 0 {
			t.Errorf("%s has done nothing: %+v", row.Name, first)
		}
		for _, f := range figures {
			if faults := f.Answers.DescribeFaults(); faults != "" {
				t.Errorf("%s: %s, such as: %s", f.Name, faults, f.Answers.Example)
			}
			if f.InMean {
				rates++
			}
		}
	}
	if rates != 26 {
		t.Errorf("the mean has %d rates, want 26", rates)
	}
}

// TestDamage damages a file after a phase. The row must report a wrong answer.
func TestDamage(t *testing.T) {
	cut := func(path string) error { return os.Truncate(path, 150) }
	addFile := func(dir string) error { return createFile(filepath.Join(dir, "surplus"), nil) }
	for _, c := range []struct {
		phase, name string // the name is in the row's directory
		damage      func(path string) error
	}{
		{"ior-easy write", "file-2", cut},
		{"ior-hard write", "file", cut},
		{"mdtest-easy create", "1/1-3", os.Remove},
		{"mdtest-hard stat", "1-3", cut},
		{"mdtest-hard delete", "", addFile},
		{"results", "2-5", os.Remove},
		{"results-held", "2-9", cut},
		{"visit", "4-0", os.Remove},
		{"queue", "new", addFile},
		{"append", "log", cut},
		{"append-held", "log", cut},
		{"watched write", "0/0/3", os.Remove},
		{"handover write", "0/0/3", cut},
		{"readback", "0-3", os.Remove},
		{"awake", "0/0/3", os.Remove},
		{"update", packageDir + "/module3.py", cut},
	} {
		name, _, _ := strings.Cut(c.phase, " ")
		row := Rows[slices.IndexFunc(Rows, func(row Row) bool { return row.Name == name })]
		figures := measureLocally(t, row, func(phase, top string) {
			if phase != c.phase {
				return
			}
			paths, err := filepath.Glob(filepath.Join(top, "*", c.name))
			if err != nil || len(paths) != 1 {
				t.Fatalf("%s: %s matches %v, %v", c.phase, c.name, paths, err)
			}
			if err := c.damage(paths[0]); err != nil {
				t.Fatal(err)
			}
		})
		if !slices.ContainsFunc(figures, func(f *Figure) bool { return f.Answers.Wrong > 0 }) {
			t.Errorf("%s has not found the damage of %q", c.phase, c.name)
		}
	}
}

// TestWitness has a witness whose mount never shows a change.
func TestWitness(t *testing.T) {
	c := &witness{run: &run{Config: Config{Mounts: [Mounts]string{t.TempDir(), t.TempDir()}}}}
	if err := errors.Join(c.rewriteFile(0), c.moveAndRemoveFile(0), c.moveDirectory(0)); err != nil {
		t.Fatal(err)
	}
	if got, want := c.answers.DescribeFaults(), "4 stale of 7"; got != want { // three checks want no name
		t.Errorf("%q, want %q", got, want)
	}
}

// TestVerify has one file that appears late, and one that never does.
func TestVerify(t *testing.T) {
	listings := [][]string{{"a"}, {"a", "b"}}
	var f Figure
	(&run{}).verify(&f, func() Answers {
		got := listings[0]
		listings = listings[1:]
		return compareItems("files", got, []string{"a", "b", "c"})
	})
	if got, want := f.Answers.DescribeFaults(), "1 wrong and 1 stale of 3"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
