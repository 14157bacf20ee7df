package treecopy

import (
	"context"
	"os"
	"testing"
)

// endAfter is a context that ends once its Err has been called so often.
type endAfter struct {
	context.Context
	calls int
}

func (c *endAfter) Err() error {
	if c.calls--; c.calls < 0 {
		return context.Canceled
	}
	return nil
}

// TestInterruptedWalkMarksNoGroup: after half a walk, neither the old group nor the new one has all
// files, so the next pod must walk again.
func TestInterruptedWalkMarksNoGroup(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("changing groups needs root")
	}
	d, err := Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	for _, name := range []string{"/a", "/b"} {
		if err := os.WriteFile(d.Path+name, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, step := range []struct {
		gid              uint32
		calls            int
		has7, has8, ends bool
	}{{7, 100, true, false, true}, {8, 2, false, false, false}, {8, 100, false, true, true}} {
		err := d.GiveToGroup(&endAfter{t.Context(), step.calls}, step.gid, nil)
		st, _ := d.statExisting(".")
		if (err == nil) != step.ends || HasGroup(st, 7) != step.has7 || HasGroup(st, 8) != step.has8 {
			t.Errorf("%+v: %v, and the top has %o:%d", step, err, st.Mode, st.Gid)
		}
	}
}
