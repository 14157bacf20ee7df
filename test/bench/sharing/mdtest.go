package sharing

import (
	"fmt"
	"os"
	"path/filepath"
)

// mdtestShape is a load of mdtest: four mounts create files, and other mounts stat, read and
// delete them.
type mdtestShape struct {
	size            int // of each file; empty files are not read
	sharesDirectory bool
}

func (s mdtestShape) measure(r *run) {
	wall := &stonewall{limit: 25000}
	r.measurePhase(phase{verb: "create", hasFixedWork: true, counted: onAllWorkers(func(w *worker) {
		if !s.sharesDirectory {
			w.answers.check(os.Mkdir(w.path(fmt.Sprint(w.mount)), 0o755))
		}
		for i := 0; wall.admits(w, i); i++ {
			w.create(s.nameFile(w.mount, i), s.size)
		}
	})})

	// onFiles has each mount operate on the files of the mount that is shift places further.
	onFiles := func(shift int, operation func(path, name string) error) []task {
		return onAllWorkers(func(w *worker) {
			for i := range wall.count {
				name := s.nameFile((w.mount+shift)%workers, i)
				w.operate(func() error { return operation(w.path(name), name) })
			}
		})
	}
	r.measurePhase(phase{verb: "stat", hasFixedWork: true, isReadOnly: true,
		counted: onFiles(1, func(path, _ string) error { return checkSize(path, s.size) })})
	if s.size > 0 {
		r.measurePhase(phase{verb: "read", hasFixedWork: true, isReadOnly: true,
			counted: onFiles(2, func(path, name string) error { return checkFile(path, makeContent(name, s.size)) })})
	}
	deleted := r.measurePhase(phase{verb: "delete", hasFixedWork: true,
		counted: onFiles(3, func(path, _ string) error { return os.Remove(path) })})
	r.verifyFiles(deleted.rate, "", nil)
}

func (s mdtestShape) nameFile(creator, i int) string {
	if s.sharesDirectory {
		return nameItem(creator, i)
	}
	return filepath.Join(fmt.Sprint(creator), nameItem(creator, i))
}
