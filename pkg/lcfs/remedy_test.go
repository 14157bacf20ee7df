package lcfs

import (
	"errors"
	"fmt"
	"syscall"
	"testing"
)

func TestRemedy(t *testing.T) {
	plain := E("write", NoSpace, syscall.ENOSPC)
	advised := plain.WithRemedy("free %d%%", 5)
	for _, c := range []struct {
		err          error
		text, remedy string
	}{
		{plain, "write: no space left: no space left on device", ""},
		{advised, "write: no space left: no space left on device; free 5%", "free 5%"},
		{E("sync", Other, advised), "sync: write: no space left: no space left on device; free 5%", "free 5%"},
		{WithRemedy(syscall.ENOSPC, "add a disk"), "no space left on device; add a disk", "add a disk"},
		{fmt.Errorf("a; b: %w", syscall.ENOSPC), "a; b: no space left on device", ""},
	} {
		if c.err.Error() != c.text || RemedyOf(c.err) != c.remedy {
			t.Errorf("got %q with the remedy %q, want %q with %q", c.err, RemedyOf(c.err), c.text, c.remedy)
		}
		if KindOf(c.err) != NoSpace || !errors.Is(c.err, syscall.ENOSPC) {
			t.Errorf("%q has lost its kind or its cause", c.err)
		}
	}
	if WithRemedy(nil, "wait") != nil || RemedyOf(nil) != "" {
		t.Error("nil has a remedy")
	}
	if got := E("open", Busy, nil).WithRemedy("wait").Error(); got != "open: busy: busy; wait" {
		t.Errorf("without a cause: %q", got)
	}
}
