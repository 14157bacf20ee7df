package master

import (
	"fmt"
	"slices"
	"sync"
	"testing"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// TestSnapshotsOfOneVolume asks through a follower, with the number of another volume.
func TestSnapshotsOfOneVolume(t *testing.T) { inVirtualTime(t, testSnapshotsOfOneVolume) }

func testSnapshotsOfOneVolume(t *testing.T) {
	m, _, masters := startThree(t, nil)
	newServer(t, m, "a", 1)
	newServer(t, m, "b", 1)
	first, hr, victim := newHousehold(t, m, ""), newHousehold(t, m, "hr"), newHousehold(t, m, "sales")
	follower, forged := masters["master-2"], new(uint32(victim.volume))
	harness.Await(t, "the follower to have the volumes", func() (has bool) {
		follower.self.State.View(func(v *state.View) { has = v.HasVolume(victim.volume) })
		return has
	})
	for _, h := range []*household{hr, first} {
		h.must(h.parseProbe(`command{end_session{}}`, 0).GetCommand()) // so that no flush waits
		c := dialAdminAs(t, follower, h.identity)
		r := mustGet(c.TakeSnapshot(t.Context(), &wire.TakeSnapshotRequest{Name: "monday", Volume: forged}))
		list := mustGet(c.ListSnapshots(t.Context(), &wire.ListSnapshotsRequest{Volume: forged})).Snapshots
		if len(r.Without)+len(list.Further) > 0 || len(list.Snapshots) != 1 || list.Newest != r.Snapshot.Number {
			t.Errorf("volume %d takes %v, and lists %v", h.volume, r, list)
		}
		if d := victim.request(victim.parseProbe(`get{snapshot:$SNAPSHOT inodes:$FILE}`, list.Newest)); d.Kind == 0 {
			t.Errorf("another volume reads the snapshot: %v", d)
		}
	}
	if slices.ContainsFunc(victim.unaskedSoFar(), func(d *wire.Down) bool { return d.GetFlush() != nil }) {
		t.Error("another volume has to flush")
	}

	c := dialAdminAs(t, m, hr.identity)
	var requests sync.WaitGroup
	for i := range 40 {
		requests.Go(func() {
			_, err := c.TakeSnapshot(t.Context(), &wire.TakeSnapshotRequest{Name: fmt.Sprint(i)})
			if err != nil && lcfs.KindOf(wire.FromStatus(err)) != lcfs.Limit {
				t.Error(err)
			}
		})
	}
	requests.Wait()
	all := mustGet(follower.newAdminService(true).ListSnapshots(t.Context(), &wire.ListSnapshotsRequest{})).Snapshots
	if len(all.Snapshots) != 1 || len(all.Further) != 32 || all.Further[0].Name != "hr/monday" {
		t.Errorf("after many requests at once, the operator lists %v", all)
	}
}
