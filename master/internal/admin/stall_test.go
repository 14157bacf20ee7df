package admin

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/master/internal/local"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

// TestHoldsOutlastStall: after a stall, a backup and an offsite run still wait for an election.
func TestHoldsOutlastStall(t *testing.T) {
	for name, hold := range map[string]func(context.Context, *Service) (uint64, error){
		"backup": func(ctx context.Context, s *Service) (uint64, error) { return s.beginHold(ctx, true) },
		"offsite": func(ctx context.Context, s *Service) (uint64, error) {
			return s.holdPatiently(ctx, &wire.HoldOffsiteRequest{}, renewWithin)
		},
	} {
		test := func(t *testing.T) {
			stalled := false
			s := &Service{Self: &local.Master{}, Leader: func() (*Leader, error) {
				if stalled {
					return nil, lcfs.Invalid // ends the attempts
				}
				wait.FeignStall(time.Hour)
				stalled = true
				return nil, lcfs.Unavailable
			}}
			if _, err := hold(t.Context(), s); lcfs.KindOf(err) != lcfs.Invalid {
				t.Errorf("no attempt follows the stall: %v", err)
			}
		}
		t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
	}
}
