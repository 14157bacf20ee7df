package session

import (
	"context"
	"encoding/json"

	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// Projects lists the projects in the order of their numbers.
func (cs *calls) Projects(ctx context.Context) ([]status.Project, error) {
	const op = "list projects"
	all := []status.Project{}
	for after, pages := uint64(0), 0; ; pages++ {
		d, err := cs.roundTrip(ctx,
			&wire.Up{Body: &wire.Up_ListProjects{ListProjects: &wire.ListProjects{After: after}}})
		if err != nil {
			return nil, err
		}
		var page []status.Project
		if text := d.GetProjects().GetJson(); len(text) > 0 {
			if err := json.Unmarshal(text, &page); err != nil {
				return nil, lcfs.E(op, lcfs.Corrupt, err)
			}
		}
		// projects may come and go between two pages
		if all = append(all, page...); max(len(all), pages) > 2*lcfs.MaxProjects {
			return nil, lcfs.Errorf(op, lcfs.Corrupt, "the masters' list has no end")
		}
		if after = d.GetProjects().GetNext(); after == 0 {
			return all, nil
		}
	}
}
