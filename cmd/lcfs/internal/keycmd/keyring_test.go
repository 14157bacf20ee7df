package keycmd

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestKeyringChangeInterrupted presses Ctrl-C after half a second, or before the start.
func TestKeyringChangeInterrupted(t *testing.T) {
	for _, c := range []struct {
		pressed, takes time.Duration
		want           string
	}{
		{0, time.Second, "the keys are as they were"},
		{time.Second / 2, time.Second, ""},
		{time.Second / 2, time.Hour, "the change may count already, or later"},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), c.pressed)
			defer cancel()
			err := changeKeyring(ctx, "change the key", func(ctx context.Context) error {
				select {
				case <-time.After(c.takes):
					return nil
				case <-ctx.Done():
					return ctx.Err()
				}
			})
			if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Errorf("%+v: %v", c, err)
			}
		})
	}
}
