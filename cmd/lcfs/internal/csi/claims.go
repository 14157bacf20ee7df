package csi

import (
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// claims lets one request at a time work on a thing. The zero value is ready.
type claims struct{ held sync.Map }

// claim fails with the code Aborted, as the specification asks, while another request has the name.
func (c *claims) claim(name string) (release func(), err error) {
	if _, held := c.held.LoadOrStore(name, true); held {
		return nil, status.Errorf(codes.Aborted, "an earlier request about %.200q has not ended; ask again", name)
	}
	return func() { c.held.Delete(name) }, nil
}
