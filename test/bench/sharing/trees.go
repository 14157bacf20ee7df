package sharing

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"time"
)

// createTreeFile creates file number i of a tree with 20 files in a directory, and 10 such
// directories in a parent.
func createTreeFile(w *worker, i int) {
	parent := fmt.Sprint(i / 200)
	dir := filepath.Join(parent, fmt.Sprint(i/20))
	if i%200 == 0 {
		w.answers.check(os.Mkdir(w.path(parent), 0o755))
	}
	if i%20 == 0 {
		w.answers.check(os.Mkdir(w.path(dir), 0o755))
	}
	w.create(filepath.Join(dir, fmt.Sprint(i)), smallFile)
}

func writeTree(w *worker) {
	for i := 0; w.isRunning(); i++ {
		createTreeFile(w, i)
	}
}

// measureWatched has one mount write a tree, while another one repeats the calls of ls -lR.
func measureWatched(r *run) {
	o := r.measurePhase(phase{verb: "write", counted: []task{{0, writeTree}}, background: []task{{1, watchTree}}})
	r.addBackgroundRate("ls -lR", o)
	r.verifyFiles(o.rate, "", collectMade(o.counted))
}

func watchTree(w *worker) {
	statFile := func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		w.operate(func() error {
			_, err := os.Lstat(path)
			return err
		})
		if !w.isRunning() {
			return fs.SkipAll
		}
		return nil
	}
	for w.isRunning() {
		w.operate(func() error { return cmp.Or(filepath.WalkDir(w.path(""), statFile), errNoWork) })
	}
}

// measureHandover has one mount write a tree. At once a second mount copies the tree, and then a
// third one removes it.
func measureHandover(r *run) {
	files := r.limitOperations(1000)
	written := r.measurePhase(phase{verb: "write", counted: []task{{0, func(w *worker) {
		for i := range files {
			createTreeFile(w, i)
		}
	}}}})
	runProgram := func(verb string, mount int, cmd *exec.Cmd) outcome {
		return r.measurePhase(phase{verb: verb, hasFixedWork: true, counted: []task{{mount, func(w *worker) {
			if w.operate(func() error { return runCommand(cmd) }) {
				w.done = files
			}
		}}}})
	}
	const suffix = ".copy"
	copied := runProgram("cp -r", 1, exec.Command("cp", "-r", r.path(1, ""), r.path(1, "")+suffix))
	removed := runProgram("rm -rf", 2, exec.Command("rm", "-rf", r.path(2, "")))

	r.verify(removed.rate, func() (a Answers) {
		a.check(checkAbsent(r.path(visitor, "")))
		return a
	})
	r.verify(copied.rate, func() (a Answers) {
		for _, name := range collectMade(written.counted) {
			a.check(checkFile(filepath.Join(r.path(visitor, "")+suffix, name), makeContent(name, smallFile)))
		}
		return a
	})
	r.must(os.RemoveAll(r.path(1, "") + suffix))
}

func runCommand(cmd *exec.Cmd) error {
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %.200q", cmd.Args[0], err, out)
	}
	return nil
}

// measureAwake has one mount write a tree, while three others look at a file outside the row's
// directory once a second.
func measureAwake(r *run) {
	const suffix = ".elsewhere"
	r.must(os.Mkdir(r.path(0, "")+suffix, 0o755))
	r.must(createFile(r.path(0, "")+suffix+"/file", makeContent("", smallFile)))
	look := func(w *worker) {
		for w.isRunning() {
			w.operate(func() error { return checkSize(w.path("")+suffix+"/file", smallFile) })
			w.rest(time.Second)
		}
	}
	o := r.measurePhase(phase{counted: []task{{0, writeTree}}, background: onAllWorkers(look)[1:]})
	r.verifyFiles(o.rate, "", collectMade(o.counted))
	r.must(os.RemoveAll(r.path(0, "") + suffix))
}
