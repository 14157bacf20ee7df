package projects

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/test/cluster"
)

const overdraft = 64 * mib

// mapFile sets the size of a file in the first mount, maps all of it, and closes the descriptor.
func (r *rig) mapFile(name string, size int64) []byte {
	r.Helper()
	f := r.open(0, name, os.O_RDWR)
	r.Must(f.Truncate(size))
	mem, err := unix.Mmap(int(f.Fd()), 0, int(size), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	r.Must(errors.Join(err, f.Close()))
	r.Cleanup(func() { _ = unix.Munmap(mem) }) // the test may have done that
	return mem
}

// awaitEvent waits until lcfs events shows an event of a kind.
func (r *rig) awaitEvent(kind string) {
	r.Helper()
	cluster.Wait(r, "the event "+kind, func() error {
		if events := r.run(r.Command("events", "--json")); !bytes.Contains(events, []byte(`"`+kind+`"`)) {
			return fmt.Errorf("there are only %s", events)
		}
		return nil
	})
}

// TestOverdraft stores through a mapping beyond the quota of an outer project. Only these stores
// get the overdraft, and they get exactly that much.
func TestOverdraft(t *testing.T) {
	const quota, page = mib, 64 * kib // no kernel has larger pages
	r := newRig(t)
	r.project("create", "o", "--quota", quota)
	r.project("create", "o/p")
	mem, want := r.mapFile("o/p/file", quota+overdraft+page), make([]byte, quota+overdraft+page)
	store := func(off, size int) error {
		copy(mem[off:], bytes.Repeat([]byte{byte(1 + r.Rand.IntN(255))}, size))
		err := unix.Msync(mem, unix.MS_SYNC)
		if err == nil {
			copy(want[off:], mem[off:off+size])
		}
		return err
	}
	r.wantErr("stores beyond the quota", store(0, 2*quota), nil)
	r.wantFull(0, "o/p")
	r.wantFull(1, "o")
	r.wantErr("stores up to the end of the overdraft", store(2*quota, overdraft-quota), nil)
	r.wantErr("stores into stored bytes", store(100, 100), nil)

	r.ExpectLoss(t, "mount-1")
	r.wantErr("stores beyond the overdraft", store(quota+overdraft, 1), unix.EDQUOT)
	r.Must(unix.Munmap(mem))
	if got, err := os.ReadFile(r.path(1, "o/p/file")); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the file has other bytes than the accepted ones: %d bytes, %v", len(got), err)
	}
	r.awaitUse("o", quota+overdraft, 3)
	r.awaitEvent("stores-lost")
	if r.Command("sync", r.path(0, "o")).Run() == nil { // or the next test would get the report
		t.Error("lcfs sync reports no loss")
	}
	r.Must(os.Remove(r.path(0, "o/p/file")))
}
