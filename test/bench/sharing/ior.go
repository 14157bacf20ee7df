package sharing

import (
	"cmp"
	"fmt"
	"io"

	"golang.org/x/sys/unix"
)

// iorShape is a load of IOR: four mounts write pieces, and other mounts read them.
type iorShape struct {
	piece      int  // bytes
	pieces     int  // at most, for each mount
	sharesFile bool // the pieces of all mounts alternate in one file
}

func (s iorShape) measure(r *run) {
	if s.sharesFile { // MooseFS can refuse the second of two creations
		r.must(createFile(r.path(0, s.nameFile(0)), nil))
	}
	wall := &stonewall{limit: s.pieces}
	r.measurePhase(phase{verb: "write", bytes: s.piece, hasFixedWork: true,
		counted: onAllWorkers(func(w *worker) { w.answers.check(s.write(w, wall)) })})
	r.measurePhase(phase{verb: "read", bytes: s.piece, hasFixedWork: true, isReadOnly: true,
		counted: onAllWorkers(func(w *worker) { w.answers.check(s.read(w, wall.count)) })})
}

func (s iorShape) nameFile(writer int) string {
	if s.sharesFile {
		return "file"
	}
	return fmt.Sprint("file-", writer)
}

func (s iorShape) findOffset(writer, i int) int64 {
	if s.sharesFile {
		i = i*workers + writer
	}
	return int64(i) * int64(s.piece)
}

func (s iorShape) write(w *worker, wall *stonewall) error {
	f, err := openFile(w.path(s.nameFile(w.mount)), unix.O_WRONLY|unix.O_CREAT)
	if err != nil {
		return err
	}
	piece := makeContent("", s.piece)
	for i := 0; wall.admits(w, i); i++ {
		labelContent(piece, nameItem(w.mount, i))
		w.operate(func() error {
			_, err := f.WriteAt(piece, s.findOffset(w.mount, i))
			return err
		})
	}
	return cmp.Or(f.Sync(), f.Close())
}

// read checks the pieces of the next mount.
func (s iorShape) read(w *worker, pieces int) error {
	writer := (w.mount + 1) % workers
	f, err := openFile(w.path(s.nameFile(writer)), unix.O_RDONLY)
	if err != nil {
		return err
	}
	got, want := make([]byte, s.piece), makeContent("", s.piece)
	for i := range pieces {
		labelContent(want, nameItem(writer, i))
		w.operate(func() error {
			n, err := f.ReadAt(got, s.findOffset(writer, i))
			if err != nil && err != io.EOF {
				return err
			}
			return checkBytes(f.Name(), got[:n], want)
		})
	}
	return f.Close()
}
