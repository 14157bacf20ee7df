package mounts

import (
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// TestOneAfterAnother has some wait for their turn to change a directory: each change lets the next
// one try, and who tries nothing is not waited for.
func TestOneAfterAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := changeQueues{of: map[lcfs.Ino]*inodeQueue{}}
		const many = 10
		went := make(chan int, many)
		for i := range many {
			go func() {
				all.awaitTurn(t.Context(), []lcfs.Ino{lcfs.RootIno, lcfs.RootIno + 1 + lcfs.Ino(i)})
				went <- i
			}()
			synctest.Wait()
		}
		c := &meta.Commit{Inodes: []meta.Inode{{Ino: lcfs.RootIno}}}
		began := time.Now()
		for i := range many {
			if i > 0 && i < many/2 {
				all.passTurns(c)
			} else if i > 0 {
				time.Sleep(turnLimit)
			}
			synctest.Wait()
			if len(went) != 1 || <-went != i {
				t.Fatalf("after %d turns: not one more, or not the next", i)
			}
		}
		if took := time.Since(began); took != (many-many/2)*turnLimit {
			t.Errorf("it takes %v", took)
		}
		time.Sleep(turnLimit)
		if synctest.Wait(); len(all.of) > 0 {
			t.Errorf("%d inodes are left", len(all.of))
		}
	})
}
