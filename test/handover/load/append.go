package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// record returns a line that only this worker writes, and only once.
func (w *worker) record(n int) []byte {
	head := fmt.Appendf(nil, "%s %d ", w.name, n)
	return append(bytes.Repeat(head, 1+int(checksum(head)%100)), '\n')
}

const recordsPerRound = 2

// appendRecords appends to a file together with other workers, of which the last uses the second
// mount.
func appendRecords(w *worker) {
	w.enter(w.group(), w.number() == 2)
	const how = unix.O_WRONLY | unix.O_CREAT | unix.O_APPEND
	fd := w.open("log", how)
	rounds := w.repeat(15*time.Millisecond, func(round int) {
		for i := range recordsPerRound {
			b := w.record(round*recordsPerRound + i)
			w.call(fmt.Sprintf("append %.14s", b), func() error {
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

// checkRecords expects each record of a worker once, whole and in order.
func checkRecords(w *worker) {
	var want, n int
	loadState(w.name, &want)
	w.enter(w.group(), false)
	log, err := os.ReadFile("log")
	must(err)
	for line := range bytes.Lines(log) {
		if !bytes.HasPrefix(line, []byte(w.group())) {
			fail("the log has a line that no worker wrote: %.60q", line)
		}
		if bytes.HasPrefix(line, []byte(w.name)) {
			if !bytes.Equal(line, w.record(n)) {
				fail("the log has %.60q (%d bytes) in place of record %d", line, len(line), n)
			}
			n++
		}
	}
	if n != want {
		fail("the log has %d records, want %d", n, want)
	}
}
