package fusefs

import (
	"testing"

	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// TestStatBesideTruncation has stat read a size just before the mount answers a truncation. The
// kernel needs that size unless the truncation may have cut it off; stat then tries again.
func TestStatBesideTruncation(t *testing.T) {
	for to, isNeeded := range map[int64]bool{6000: true, 9000: true, 3000: false} {
		s, truncating := &resizeTracker{last: map[lcfs.Ino]resize{}}, &request{call: &call{}}
		s.begin(truncating, 2, 1)
		cuts := s.cuts.Load()
		s.noteTruncation(truncating, 2, to)
		a := &ops.Attr{Inode: meta.Inode{Ino: 2, Size: 6000}}
		raises, triesAgain := s.kernelMayLag(&request{call: &call{}}, a, cuts), s.isInDoubt(a, cuts)
		if raises != isNeeded || triesAgain == isNeeded {
			t.Errorf("after a truncation to %d: raises the size to 6000: %v; tries again: %v", to, raises, triesAgain)
		}
	}
}
