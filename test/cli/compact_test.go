package cli

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// TestCompact deletes a third of some files. The status shows their garbage, and the command says
// why it stays, or frees it.
func TestCompact(t *testing.T) {
	h := newHome(t)
	point := h.mount(t, "mnt")
	prints := func(command, want string) {
		t.Helper()
		if got := h.run(t, command); !strings.Contains(got, want) {
			t.Errorf("lcfs %s prints\n%s\nwant %q", command, got, want)
		}
	}
	h.run(t, "snapshot", "schedule", "off", "--yes")
	for i := range 12 {
		h.write(t, fmt.Sprint("mnt/", i), strings.Repeat("x", 256<<10))
	}
	h.run(t, "sync", point)
	for i := range 4 {
		must(t, os.Remove(h.path(fmt.Sprint("@/mnt/", i))))
	}
	h.run(t, "snapshot", "create", "monday")
	prints("compact", "1 MiB of garbage lie in chunks that snapshots keep")
	prints("status", "stored: 3 MiB: files 2 MiB, snapshots 0 B, garbage 1 MiB\n")
	h.run(t, "snapshot", "delete", "monday", "--yes")
	prints("compact", "freed 1 MiB in each replica, and moved 2 MiB")
}
