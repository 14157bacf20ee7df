package power

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
)

// writerDirs are the directories of the synced writers. The threads of one directory share its
// files.
var writerDirs = []struct{ threads, names int }{{1, 2}, {1, 5}, {3, 1}, {2, 3}}

// writers is the syncedLoad of threads that change files at random.
type writers struct {
	rnd  *rand.Rand
	dirs []*writerDir
}

// writerDir is a directory with its model.
type writerDir struct {
	path           string
	threads, names int

	// mu guards the model and the counter. A thread holds it over each change, which gives the
	// changes an order, but not over fsync and fdatasync.
	mu    sync.Mutex
	model dirModel
	syncs int
}

func newRand(seed uint64, stream int) *rand.Rand { return rand.New(rand.NewPCG(seed, uint64(stream))) }

func newWriters(r *logRig) syncedLoad {
	w := &writers{rnd: newRand(r.rnd.Uint64(), 0)}
	for i, d := range writerDirs {
		w.dirs = append(w.dirs, &writerDir{path: filepath.Join(r.mount, fmt.Sprint("writers", i)),
			threads: d.threads, names: d.names})
	}
	return w
}

func (w *writers) String() string {
	syncs := 0
	for _, d := range w.dirs {
		syncs += d.syncs
	}
	return fmt.Sprint(syncs, " confirmed syncs")
}

func (w *writers) kill() {}

func (w *writers) check() error {
	for _, d := range w.dirs {
		if err := d.check(); err != nil {
			return fmt.Errorf("%s: %w", filepath.Base(d.path), err)
		}
	}
	return nil
}

// check takes the content that it finds as confirmed: a later cut must not bring older bytes back.
func (d *writerDir) check() error {
	if d.model.states == nil {
		d.model = newDirModel(nil)
		return errors.Join(os.Mkdir(d.path, 0o755), syncDir(d.path))
	}
	entries, err := os.ReadDir(d.path)
	if err != nil {
		return err
	}
	found := map[string][]byte{}
	for _, e := range entries {
		if found[e.Name()], err = os.ReadFile(filepath.Join(d.path, e.Name())); err != nil {
			return err
		}
	}
	err = d.model.check(found)
	d.model = newDirModel(found)
	return err
}

func syncDir(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// start chooses one style for all threads. Most rare steps end the records of all files, so only
// styles with few of them let the log grow. Large writes take the log around its ring.
func (w *writers) start() (ended chan error) {
	style := writerStyle{rarity: []int{8, 30, 100, 1000}[w.rnd.IntN(4)], maxWrite: 16 << 10}
	if w.rnd.IntN(8) == 0 {
		style = writerStyle{rarity: 1000, maxWrite: 200 << 10, isHeavy: true}
	}
	var threads []*writer
	for _, d := range w.dirs {
		for range d.threads {
			threads = append(threads, &writer{writerStyle: style, dir: d, rnd: newRand(w.rnd.Uint64(), 0)})
		}
	}
	ended = make(chan error, len(threads))
	for _, thread := range threads {
		go func() { ended <- thread.run() }()
	}
	return ended
}
