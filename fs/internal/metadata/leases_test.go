package metadata

import (
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// TestKernelOutlivesLease has a mount get the lease on the whole volume in place of a lease on a
// directory, and lose it at once. Other mounts must wait until the kernel's cache has expired.
func TestKernelOutlivesLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ls := leases{held: map[lcfs.Ino]*lease{}, returning: map[lcfs.Ino]*Returning{}}
		n := &Node{Rec: meta.Inode{Ino: 7, Mode: meta.TypeDir}}
		ls.grant([]lcfs.Ino{n.Rec.Home()}, true, Terms{}, grantPoint{1, 1})
		time.Sleep(quietAll)
		trust := ls.grantKernelCacheTime(n)
		ls.grant([]lcfs.Ino{lcfs.WholeVolume}, true, Terms{}, grantPoint{2, 2})
		if r, _ := ls.recall([]lcfs.Ino{lcfs.WholeVolume}); trust == 0 || r.Kernel < trust {
			t.Errorf("it goes back after %v, and the kernel was told to believe for %v", r.Kernel, trust)
		}
	})
}
