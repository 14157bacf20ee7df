package sharing

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// witness checks through mount 1 each change that mount 0 has made.
type witness struct {
	run     *run
	answers Answers
}

// measureCoherent has one mount change files and names, and another one check each change at once.
// Two more mounts keep the directory busy. An operation is a round with seven checks.
func measureCoherent(r *run) {
	r.must(createFile(r.path(0, "file"), nil))
	c := &witness{run: r}
	change := func(w *worker) {
		for i := 0; w.isRunning(); i++ {
			w.operate(func() error { return cmp.Or(c.rewriteFile(i), c.moveAndRemoveFile(i), c.moveDirectory(i)) })
		}
	}
	busy := onAllWorkers(resultsShape{size: smallFile}.createFiles)[2:]
	o := r.measurePhase(phase{counted: []task{{0, change}}, background: busy})
	// Successful changes are no answers here: they would hide the share of stale checks.
	o.rate.Answers.Checked = o.rate.Answers.Wrong
	o.rate.Answers.Add(c.answers)
}

func (c *witness) changerPath(name string) string { return c.run.path(0, name) }

func (c *witness) path(name string) string { return c.run.path(1, name) }

func (c *witness) rewriteFile(i int) error {
	content := fmt.Append(nil, strings.Repeat("x", i%50), i)
	if err := writeFile(c.changerPath("file"), unix.O_TRUNC, content); err != nil {
		return err
	}
	c.answers.checkFresh(checkFile(c.path("file"), content))
	return nil
}

// moveAndRemoveFile renames a file, and later appends to it and removes it while the witness has it
// open.
func (c *witness) moveAndRemoveFile(i int) error {
	from, to := fmt.Sprint("a", i), fmt.Sprint("b", i)
	if err := createFile(c.changerPath(from), []byte("1")); err != nil {
		return err
	}
	if err := renameFile(c.changerPath(from), c.changerPath(to)); err != nil {
		return err
	}
	c.answers.checkFresh(checkAbsent(c.path(from)))
	held, openErr := openFile(c.path(to), unix.O_RDONLY)
	if openErr == nil {
		defer held.Close()
	}
	checkHeld := func(want string) error {
		if openErr != nil {
			return openErr
		}
		return checkOpenFile(held, []byte(want))
	}
	c.answers.checkFresh(checkHeld("1"))

	if err := writeFile(c.changerPath(to), unix.O_APPEND, []byte("2")); err != nil {
		return err
	}
	if err := os.Remove(c.changerPath(to)); err != nil {
		return err
	}
	c.answers.checkFresh(checkHeld("12"))
	c.answers.checkFresh(checkAbsent(c.path(to)))
	return nil
}

func checkOpenFile(f *os.File, want []byte) error {
	got := make([]byte, len(want)+1)
	n, err := f.ReadAt(got, 0)
	if err != nil && err != io.EOF {
		return err
	}
	return checkBytes(f.Name(), got[:n], want)
}

func (c *witness) moveDirectory(i int) error {
	from, to := fmt.Sprint("d", i), fmt.Sprint("e", i)
	if err := os.Mkdir(c.changerPath(from), 0o755); err != nil {
		return err
	}
	_, err := os.Stat(c.path(from))
	c.answers.checkFresh(err)
	if err := renameFile(c.changerPath(from), c.changerPath(to)); err != nil {
		return err
	}
	c.answers.checkFresh(checkAbsent(c.path(from)))
	return nil
}
