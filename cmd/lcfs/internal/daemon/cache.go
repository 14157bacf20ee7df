package daemon

import (
	"context"

	"lcfs/fs"
)

// warmPaths keeps the progress under the request's id, for reportWarming.
func (s *Server) warmPaths(ctx context.Context, q Request) (any, error) {
	m, err := s.liveMountAt(q.Mount)
	if err != nil {
		return nil, err
	}
	var paths []string
	for _, path := range q.Paths {
		paths = append(paths, string(path))
	}
	defer s.warming.Delete(q.ID)
	return m.volume.Warm(ctx, paths, func(r fs.WarmReport) { s.warming.Store(q.ID, r) })
}

func (s *Server) reportWarming(_ context.Context, q Request) (any, error) {
	report, _ := s.warming.Load(q.ID)
	return report, nil
}
