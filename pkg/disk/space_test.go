//go:build linux

package disk

import (
	"testing"

	"golang.org/x/sys/unix"
)

// TestSpaceOf has the figures of virtiofs on a Mac.
func TestSpaceOf(t *testing.T) {
	got := SpaceOf(unix.Statfs_t{Bsize: 1 << 20, Frsize: 4096, Blocks: 100, Bfree: 30, Bavail: 20})
	if want := (Space{Total: 100 * 4096, Used: 70 * 4096, Free: 20 * 4096}); got != want || got.Capacity() != 90*4096 {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
