package sharing

import (
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// resultsShape is a load in which four mounts create files in one directory.
type resultsShape struct {
	size     int           // of each file
	rest     time.Duration // after each file
	holdsLog bool          // each mount keeps a file open in the directory
}

func (s resultsShape) measure(r *run) {
	s.verify(r, r.measurePhase(phase{counted: onAllWorkers(s.createFiles)}))
}

func (s resultsShape) createFiles(w *worker) {
	if s.holdsLog {
		name := fmt.Sprint("log-", w.mount)
		log, err := openFile(w.path(name), unix.O_WRONLY|unix.O_CREAT)
		w.answers.check(err)
		if err != nil {
			return
		}
		defer log.Close()
		w.made = append(w.made, name)
	}
	for i := 0; w.isRunning(); i++ {
		w.create(nameItem(w.mount, i), s.size)
		if s.rest > 0 {
			w.rest(s.rest)
		}
	}
}

// verify checks all names, and the bytes of each mount's last file.
func (s resultsShape) verify(r *run, o outcome) {
	r.verifyFiles(o.rate, "", collectMade(slices.Concat(o.counted, o.background)))
	r.verify(o.rate, func() (a Answers) {
		for _, w := range o.counted {
			if w.done > 0 {
				name := w.made[len(w.made)-1]
				a.check(checkFile(r.path(visitor, name), makeContent(name, s.size)))
			}
		}
		return a
	})
}

// measureVisit has a person make the calls of touch and ls in a directory in which four mounts
// create files.
func measureVisit(r *run) {
	const pause = 100 * time.Millisecond
	var touches, listings []time.Duration
	visit := func(w *worker) {
		for i := 0; w.isRunning(); i++ {
			w.rest(pause)
			name := nameItem(w.mount, i)
			start := time.Now()
			if w.operate(func() error { return touchFile(w.path(name)) }) {
				w.made = append(w.made, name)
			}
			touches = append(touches, time.Since(start))

			w.rest(pause)
			if i > 0 && !w.isRunning() { // the directory is no longer busy
				touches = touches[:i]
				return
			}
			start = time.Now()
			w.operate(func() error {
				_, err := listNames(w.path(""))
				return err
			})
			listings = append(listings, time.Since(start))
		}
	}
	s := resultsShape{size: smallFile}
	o := r.measurePhase(phase{counted: onAllWorkers(s.createFiles), background: []task{{visitor, visit}}})
	if r.err != nil {
		return
	}
	r.addTime("visit: touch", findMedian(touches))
	r.addTime("visit: ls", findMedian(listings))
	s.verify(r, o)
}

func touchFile(path string) error {
	if err := createFile(path, nil); err != nil {
		return err
	}
	now := time.Now()
	return os.Chtimes(path, now, now)
}

func findMedian(times []time.Duration) time.Duration {
	slices.Sort(times)
	return (times[(len(times)-1)/2] + times[len(times)/2]) / 2
}
