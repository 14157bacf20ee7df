package election

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/lcfs"
)

func TestRepeatCall(t *testing.T) {
	// The last answer of each case is the one that the caller must get.
	for name, c := range map[string]struct {
		answers []error
		also    []lcfs.Kind
	}{
		"success":          {answers: []error{nil}, also: []lcfs.Kind{lcfs.Other}},
		"election":         {answers: []error{lcfs.Unknown, lcfs.Unavailable, context.DeadlineExceeded, nil}},
		"refusal":          {answers: []error{lcfs.Unavailable, lcfs.Busy}},
		"error of no kind": {answers: []error{errors.New("broken")}},
		"further kind":     {answers: []error{lcfs.Busy, lcfs.VersionMismatch}, also: []lcfs.Kind{lcfs.Busy}},
		"no leader":        {answers: []error{lcfs.Unavailable, lcfs.Unavailable, lcfs.Unavailable, lcfs.Unknown}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), 3500*time.Millisecond)
				defer cancel()
				calls := 0
				err := RepeatCall(ctx, func() error {
					if calls++; calls > len(c.answers) {
						t.Fatal("one call too many")
					}
					return c.answers[calls-1]
				}, c.also...)
				if calls != len(c.answers) || !errors.Is(err, c.answers[calls-1]) {
					t.Errorf("%v after %d calls, with the answers %v", err, calls, c.answers)
				}
			})
		})
	}
}
