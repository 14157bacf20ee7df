package heal

import (
	"testing"

	"lcfs/test/cluster"
)

const (
	servers  = 5
	replicas = 3
)

func newDefaultCluster(t *testing.T) *CheckedCluster {
	return NewCheckedCluster(t, cluster.Config{Masters: 1, Chunkservers: servers, Replicas: replicas})
}
