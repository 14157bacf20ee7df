package sharing

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"sync/atomic"
	"time"
)

// queue is a directory of jobs. One mount produces jobs, and three consume them.
type queue struct {
	claimed atomic.Int64 // jobs
}

func measureQueue(r *run) {
	for _, name := range []string{"tmp", "new", "cur"} {
		r.must(os.Mkdir(r.path(0, name), 0o755))
	}
	q := &queue{}
	o := r.measurePhase(phase{counted: onAllWorkers(q.consume)[1:], background: []task{{0, q.produce}}})
	r.verify(o.rate, func() Answers { // each job was claimed once, or still waits
		waiting, err := listFiles(r.path(visitor, "new"))
		a := compareItems("jobs", slices.Concat(collectMade(o.counted), waiting), collectMade(o.background))
		a.check(err)
		return a
	})
}

// produce stays up to 200 jobs ahead of the consumers.
func (q *queue) produce(w *worker) {
	for i := 0; w.isRunning(); {
		if int64(i)-q.claimed.Load() > 200 {
			w.rest(2 * time.Millisecond)
			continue
		}
		job := strconv.Itoa(i)
		i++
		if w.operate(func() error { return publishJob(w, job) }) {
			w.made = append(w.made, job)
		}
	}
}

func publishJob(w *worker, job string) error {
	if err := createFile(w.path("tmp/"+job), makeContent(job, smallFile)); err != nil {
		return err
	}
	return renameFile(w.path("tmp/"+job), w.path("new/"+job))
}

// consume works through a listing of the queue, until another mount is first at a job.
func (q *queue) consume(w *worker) {
	for w.isRunning() {
		jobs := listJobs(w)
		if len(jobs) == 0 {
			w.rest(5 * time.Millisecond)
		}
		for _, job := range jobs {
			if !w.isRunning() || !w.operate(func() error { return q.runJob(w, job) }) {
				break
			}
		}
	}
}

// listJobs returns the waiting jobs. Each consumer begins with another third of them.
func listJobs(w *worker) (jobs []string) {
	w.operate(func() (err error) {
		jobs, err = listNames(w.path("new"))
		return cmp.Or(err, errNoWork)
	})
	third := func(job string) int {
		n, _ := strconv.Atoi(job) // runJob finds a foreign file by its content
		return (n + w.mount) % (workers - 1)
	}
	slices.SortStableFunc(jobs, func(a, b string) int { return third(a) - third(b) })
	return jobs
}

// runJob claims a job by a rename, reads it and deletes it.
func (q *queue) runJob(w *worker, job string) error {
	mine := w.path("cur/" + job + "-" + strconv.Itoa(w.mount))
	err := renameFile(w.path("new/"+job), mine)
	if errors.Is(err, fs.ErrNotExist) {
		return errNoWork
	}
	if err != nil {
		return err
	}
	q.claimed.Add(1)
	w.made = append(w.made, job)
	return cmp.Or(checkFile(mine, makeContent(job, smallFile)), os.Remove(mine))
}
