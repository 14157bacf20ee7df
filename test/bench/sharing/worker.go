package sharing

import (
	"context"
	"errors"
	"time"
)

// errNoWork is the result of an operation that has found nothing to do. Such an operation is right
// and timed, but does not count for the rate.
var errNoWork = errors.New("no work")

// task is the work of one mount in a phase.
type task struct {
	mount int
	work  func(*worker)
}

// onAllWorkers returns the same work for each of the four mounts that work.
func onAllWorkers(work func(*worker)) (tasks []task) {
	for mount := range workers {
		tasks = append(tasks, task{mount, work})
	}
	return tasks
}

// worker runs a task, and counts its operations.
type worker struct {
	run   *run
	mount int
	ctx   context.Context // ends when the task shall end
	limit int             // of operations

	hasBegun bool          // with an operation
	done     int           // operations that have succeeded
	longest  time.Duration // of all operations
	took     time.Duration // from the start of the phase to the end of the task
	answers  Answers
	made     []string // the files or lines that the verification must find
}

// path returns the path of a name in the row's directory, through the worker's mount.
func (w *worker) path(name string) string { return w.run.path(w.mount, name) }

// isRunning reports whether the task shall begin another operation. Each task begins one.
func (w *worker) isRunning() bool {
	return !w.hasBegun || (w.ctx.Err() == nil && w.done+w.answers.Wrong < w.limit)
}

// operate times and counts an operation, and reports whether it has succeeded.
func (w *worker) operate(operation func() error) bool {
	w.hasBegun = true
	start := time.Now()
	err := operation()
	w.longest = max(w.longest, time.Since(start))
	if errors.Is(err, errNoWork) {
		return false
	}
	w.answers.check(err)
	if err == nil {
		w.done++
	}
	return err == nil
}

// create is an operation that makes a file with its name as the label of its content.
func (w *worker) create(name string, size int) {
	content := makeContent(name, size)
	if w.operate(func() error { return createFile(w.path(name), content) }) {
		w.made = append(w.made, name)
	}
}

// rest waits for a time, or until the task shall end.
func (w *worker) rest(d time.Duration) {
	select {
	case <-time.After(d):
	case <-w.ctx.Done():
	}
}

// collectMade returns the files or lines of all workers.
func collectMade(team []*worker) (made []string) {
	for _, w := range team {
		made = append(made, w.made...)
	}
	return made
}
