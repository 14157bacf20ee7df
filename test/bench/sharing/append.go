package sharing

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// appendShape is a load in which four mounts append lines of 100 bytes to one log.
type appendShape struct {
	holdsLog bool // the log stays open between the lines
}

func (s appendShape) measure(r *run) {
	r.must(createFile(r.path(0, "log"), nil))
	o := r.measurePhase(phase{counted: onAllWorkers(s.appendToLog)})
	r.verify(o.rate, func() Answers {
		log, err := os.ReadFile(r.path(visitor, "log"))
		a := compareItems("lines", slices.Collect(strings.Lines(string(log))), collectMade(o.counted))
		a.check(err)
		return a
	})
}

func (s appendShape) appendToLog(w *worker) {
	path := w.path("log")
	if !s.holdsLog {
		appendLines(w, func(line []byte) error { return writeFile(path, unix.O_APPEND, line) })
		return
	}
	log, err := openFile(path, unix.O_WRONLY|unix.O_APPEND)
	if err == nil {
		appendLines(w, func(line []byte) error {
			_, err := log.Write(line)
			return err
		})
		err = log.Close()
	}
	w.answers.check(err)
}

func appendLines(w *worker, write func(line []byte) error) {
	for i := 0; w.isRunning(); i++ {
		line := fmt.Sprintf("%99s\n", nameItem(w.mount, i))
		if w.operate(func() error { return write([]byte(line)) }) {
			w.made = append(w.made, line)
		}
	}
}
