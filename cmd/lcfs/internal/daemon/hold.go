package daemon

import "context"

// holdMount ties a mount to a request of the service that has asked for the mount. It returns
// when the mount is over, and reports whether the service should mount again: this process was
// told to stop, or the kernel has aborted the mount. If the request ends first, the service has
// stopped or died, and hold removes the mount.
func (s *Server) holdMount(ctx context.Context, q Request) (again bool, err error) {
	m, err := s.liveMountAt(q.Mount)
	if err != nil && q.Again { // unmounted during the takeover
		return s.told.Err() != nil, nil
	}
	if err != nil {
		return false, err
	}
	select {
	case <-m.gone:
		again = m.aborted
	case <-ctx.Done():
		s.forceUnmount(m)
	}
	return again || s.told.Err() != nil, nil
}

// releaseMount removes the mount at point even if programs use it, and returns when every mount
// that was there is flushed.
func (s *Server) releaseMount(point string) (err error) {
	var all []*mount
	s.mu.Lock()
	for _, m := range s.mounts {
		if m.point == point {
			all = append(all, m)
		}
	}
	s.mu.Unlock()
	for _, m := range all {
		s.forceUnmount(m)
		if <-m.gone; m.err != nil {
			err = m.err
		}
	}
	return err
}
