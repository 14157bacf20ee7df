package disks

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"lcfs/test/heal"
)

// single is the project whose files want one replica.
const single = "single"

// writer writes and syncs files in the first mount, in and outside the project.
type writer struct {
	rig       *rig
	rand      *rand.Rand
	count     int
	mayBeFull atomic.Bool // ENOSPC is right
	mayFail   atomic.Bool // the mount may be dead

	mu     sync.Mutex
	synced map[string]string // SHA-256 by name; guarded by mu
}

// start lets the writer work until stop.
func (w *writer) start() (stop func()) {
	var running sync.WaitGroup
	over := make(chan struct{})
	w.mayFail.Store(false)
	running.Go(func() {
		for w.writeFile() {
			select {
			case <-over:
				return
			case <-time.After(150 * time.Millisecond):
			}
		}
	})
	return sync.OnceFunc(func() { close(over); running.Wait() })
}

// writeFile reports whether the writer can go on. The bytes of the small files begin as redo.
func (w *writer) writeFile() bool {
	w.count++
	name := filepath.Join([]string{"", single}[w.rand.IntN(2)], fmt.Sprint(w.count))
	one := heal.CheckedCluster{Cluster: w.rig.Cluster, Sums: map[string]string{}}
	mayBeFull := w.mayBeFull.Load()
	err := one.Write(name, 1+w.rand.Int64N(4<<10<<w.rand.IntN(9)), 0, nil)
	switch {
	case w.mayFail.Load() && err != nil:
		return false
	case errors.Is(err, syscall.ENOSPC) && (mayBeFull || w.mayBeFull.Load()):
		return true
	case err != nil:
		w.rig.Errorf("write %s: %v", name, err)
		return false
	}
	w.mu.Lock()
	w.synced[name] = one.Sums[name]
	w.mu.Unlock()
	if w.rand.IntN(4) == 0 { // this closes the chunk, and may find that replicas are away
		_ = w.rig.Command("verify", filepath.Join(w.rig.Mounts[0], name)).Run()
	}
	return true
}

// moveSyncedTo hands over the files that were synced since the last call.
func (w *writer) moveSyncedTo(sums map[string]string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.Copy(sums, w.synced)
	clear(w.synced)
}
