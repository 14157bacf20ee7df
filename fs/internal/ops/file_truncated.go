package ops

import (
	"maps"
	"sync"
	"time"

	"lcfs/fs/internal/losses"
	"lcfs/pkg/lcfs"
)

// truncatedFor is how long a file that is not open counts as truncated. A program may open a file
// only after it has called truncate(2).
const truncatedFor = time.Second

// truncatedFiles has the files that programs may be rewriting in place. The masters get a
// truncation at once, and a crash then leaves such a file empty until they have the new bytes, too.
// So these bytes leave when a writer closes the file. The zero value is empty.
type truncatedFiles struct {
	mu sync.Mutex
	at map[lcfs.Ino]time.Time // of the last truncation; guarded by mu
}

func (t *truncatedFiles) add(ino lcfs.Ino) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.at == nil {
		t.at = map[lcfs.Ino]time.Time{}
	}
	t.at[ino] = time.Now()
}

func (t *truncatedFiles) has(ino lcfs.Ino) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, found := t.at[ino]
	return found
}

// removeClosed removes the files that have no handle in log, once truncatedFor is over.
func (t *truncatedFiles) removeClosed(log *losses.Log) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.at, func(ino lcfs.Ino, at time.Time) bool {
		_, open := log.ReportState(ino)
		return !open && time.Since(at) >= truncatedFor
	})
}
