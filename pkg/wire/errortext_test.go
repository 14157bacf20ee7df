package wire

import (
	"errors"
	"fmt"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"lcfs/pkg/lcfs"
)

// TestExplain checks that an error has the same reason and remedy in the process that receives it.
func TestExplain(t *testing.T) {
	dead := lcfs.Errorf("drain", lcfs.Invalid, "m1: no answer").WithRemedy("start it; if it runs, wait")
	for _, c := range []struct {
		err            error
		reason, remedy string
	}{
		{dead, "m1: no answer", "start it; if it runs, wait"},
		{lcfs.E("remove", lcfs.Invalid, dead), "m1: no answer", "start it; if it runs, wait"},
		{lcfs.Errorf("open", lcfs.NotFound, "no such file"), "no such file", ""},
		{lcfs.E("open", lcfs.Busy, nil), "busy", ""},
		{lcfs.WithRemedy(errors.New("masked"), "unmask it"), "masked", "unmask it"},
		{fmt.Errorf("%w (twice)", lcfs.WithRemedy(errors.New("masked"), "unmask it")), "masked", "unmask it (twice)"},
	} {
		once := FromStatus(ToStatus(c.err))
		if got := errors.Unwrap(once).Error(); got != c.err.Error() || lcfs.RemedyOf(once) != c.remedy {
			t.Errorf("%q arrives as %q with the remedy %q", c.err, got, lcfs.RemedyOf(once))
		}
		reply := ParseFailure(lcfs.KindOf(c.err), AppendFailure(nil, c.err, "c1"))
		for _, err := range []error{c.err, once, reply} {
			if reason, remedy := Explain(err); reason != c.reason || remedy != c.remedy {
				t.Errorf("%q: got %q and %q, want %q and %q", err, reason, remedy, c.reason, c.remedy)
			}
		}
	}
	late := FromStatus(status.Error(codes.DeadlineExceeded, "context deadline exceeded"))
	if reason, remedy := Explain(late); reason != "no answer in time" || remedy != "" {
		t.Errorf("a late answer: got %q and %q", reason, remedy)
	}
}
