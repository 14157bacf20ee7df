package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// recordLine returns a line that only the named worker writes, and only once.
func recordLine(name string, n int) []byte {
	head := fmt.Appendf(nil, "%s %d ", name, n)
	return append(bytes.Repeat(head, 1+int(checksum(head)%100)), '\n')
}

const recordsPerRound = 2

// appendRecords appends to a file together with other workers, of which the last uses the second
// mount.
func appendRecords(w *worker) {
	w.enterDir("append", w.numberInName() == 2)
	const how = unix.O_WRONLY | unix.O_CREAT | unix.O_APPEND
	fd := w.open("log", how)
	rest := 15 * time.Millisecond
	if *other != "" { // steady appends from one mount can keep another mount's append waiting
		rest *= 15
	}
	rounds := w.repeatRounds(rest, func(round int) {
		for i := range recordsPerRound {
			b := recordLine(w.name, round*recordsPerRound+i)
			w.mustCall(fmt.Sprintf("append %.14s", b), func() error {
				n, err := unix.Write(fd, b)
				if err == nil && n != len(b) {
					return io.ErrShortWrite
				}
				return err
			})
		}
		if w.IntN(20) == 0 {
			w.close(fd)
			fd = w.open("log", how)
		}
	})
	w.close(fd)
	saveState(w.name, rounds*recordsPerRound)
}

// recordCounts has the number of records of each worker.
type recordCounts map[string]int

// countRecords expects each whole line of log to be the next record of its worker, and returns the
// rest.
func (counts recordCounts) countRecords(log []byte) (rest []byte) {
	for line := range bytes.Lines(log) {
		if line[len(line)-1] != '\n' {
			return line
		}
		name, _, _ := strings.Cut(string(line), " ")
		if !bytes.Equal(line, recordLine(name, counts[name])) {
			exitWithError("after the records %v, the log has %.60q (%d bytes)", counts, line, len(line))
		}
		counts[name]++
	}
	return nil
}

// followRecords reads the growing file through the kernel's cache, as tail -f does.
func followRecords(w *worker) {
	w.enterDir("append", false)
	fd, counts, b := w.open("log", unix.O_RDONLY), recordCounts{}, make([]byte, pieceSize)
	var rest []byte
	w.repeatRounds(5*time.Millisecond, func(int) {
		var n int
		w.mustCall("read", func() (err error) { n, err = unix.Read(fd, b); return err })
		rest = counts.countRecords(append(rest, b[:n]...))
	})
}

// checkRecords expects each record once, whole and in order.
func checkRecords(w *worker) {
	w.enterDir("append", false)
	log, err := os.ReadFile("log")
	must(err)
	counts := recordCounts{}
	if rest := counts.countRecords(log); len(rest) > 0 {
		exitWithError("the log ends with %.60q", rest)
	}
	for _, name := range []string{"append-0", "append-1", "append-2"} {
		var want int
		if loadState(name, &want); counts[name] != want {
			exitWithError("the log has %d records of %s, want %d", counts[name], name, want)
		}
	}
}
