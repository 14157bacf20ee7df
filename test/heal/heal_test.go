package heal

import (
	"testing"

	"lcfs/test/cluster"
)

const (
	servers  = 5
	replicas = 3
)

func newWard(t *testing.T) *Ward {
	return NewWard(t, cluster.Config{Masters: 1, Chunkservers: servers, Replicas: replicas})
}
