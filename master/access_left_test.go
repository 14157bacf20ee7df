package master

import (
	"errors"
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// TestSayLeft has all masters refuse a chunkserver that has left. Only the one that leads says that
// this is for good: a server ends over it.
func TestSayLeft(t *testing.T) { inVirtualTime(t, testSayLeft) }

func testSayLeft(t *testing.T) {
	m, _, masters := startThree(t, nil)
	old := join(t, m, lcfs.RoleChunkserver, "")
	markLeft(t, m.leading.Load(), lcfs.ServerID(old.ID))
	for id, at := range masters {
		conn, err := memnet.Of(t).DialMaster(at.Addr(), old)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		harness.Await(t, string(id)+" to refuse it as it should", func() bool {
			s, err := wire.NewControlClient(conn).Stream(t.Context())
			if err != nil {
				return false
			}
			_, err = s.Recv()
			return errors.Is(wire.FromStatus(err), lcfs.Unauthenticated) &&
				wire.SaidLeft(s) == (at.leading.Load() != nil)
		})
	}
}
