package csi

import (
	"context"
	"errors"
	"sync/atomic"

	"lcfs/pkg/lcfs"
)

// syncs lets several jobs sync one mount. The mount reports each loss once, to whichever job asks
// first, so a failed sync must fail all jobs that were under way.
type syncs struct {
	turn   chan struct{} // has an element while a job syncs
	failed atomic.Int64
}

// beginJob marks the start of a job's changes. The result returns nil once they are all durable.
func (s *syncs) beginJob(syncMount func(context.Context) error) func(context.Context) error {
	before := s.failed.Load()
	return func(ctx context.Context) error {
		select {
		case s.turn <- struct{}{}:
			defer func() { <-s.turn }()
		case <-ctx.Done():
			return ctx.Err()
		}
		if err := syncMount(ctx); err != nil {
			s.failed.Add(1)
			return err
		}
		if s.failed.Load() != before {
			return retryableError(lcfs.WithRemedy(errors.New("the mount has lost changes meanwhile"), "see its log"))
		}
		return nil
	}
}
