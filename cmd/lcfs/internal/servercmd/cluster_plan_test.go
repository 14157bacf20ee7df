package servercmd

import (
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/disk"
)

// TestAwaitLock gives up beside a command that runs, and outwaits one that is ending.
func TestAwaitLock(t *testing.T) {
	dir := t.TempDir()
	first, err1 := os.Open(dir)
	second, err2 := os.Open(dir)
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	defer second.Close()
	synctest.Test(t, func(t *testing.T) {
		if !awaitLock(t.Context(), first) || awaitLock(t.Context(), second) {
			t.Fatal("the first command does not have the lock alone")
		}
		time.AfterFunc(time.Second, func() { _ = disk.Unlock(first) }) // the next check shows a failure
		if !awaitLock(t.Context(), second) {
			t.Error("the second command has not waited")
		}
	})
}
