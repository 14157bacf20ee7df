package cli

import (
	"context"
	"errors"
	"testing"

	"lcfs/pkg/lcfs"
)

// TestInterruptedLast: a mount whose session was cut short after it has lost something says what.
func TestInterruptedLast(t *testing.T) {
	canceled := lcfs.E("end session", lcfs.Interrupted, context.Canceled)
	lost := errors.Join(lcfs.Errorf("flush", lcfs.Unavailable, "not all is saved"), canceled)
	if got := Fail("settle", lost, "see the log").Error(); got != "settle: not all is saved; see the log" {
		t.Error(got)
	}
	if got := Fail("settle", canceled, "see the log").Error(); got != "settle: interrupted" {
		t.Error(got)
	}
}
