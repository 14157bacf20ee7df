package diff

import (
	"context"

	"lcfs/pkg/lcfs"
)

// PlanSearch returns a function that reports whether Compare would descend into a directory.
func PlanSearch(ctx context.Context, before, after Moment, changed map[lcfs.Ino]struct{}) (func(lcfs.Ino) bool, error) {
	c := &comparison{moments: [2]Moment{before, after}, changed: changed, visit: map[lcfs.Ino]struct{}{}}
	return c.mustVisit, c.planSearch(ctx)
}
