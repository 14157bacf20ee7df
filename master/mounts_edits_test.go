package master

import (
	"encoding/hex"
	"slices"
	"testing"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// TestMachineKeepsItsLabel renames a machine's key, and removes it.
func TestMachineKeepsItsLabel(t *testing.T) { inVirtualTime(t, testMachineKeepsItsLabel) }

func testMachineKeepsItsLabel(t *testing.T) {
	m, k, owner := startWithVolume(t)
	key, k := inviteMember(t, m, k, owner)
	boss, guest := projectMount{fakeMount: newMount(t, m)}, newMount(t, m)
	boss.helloAs(owner)
	guest.helloAs(key)
	label, member, removed := k.Slots()[1].Label, key.MemberKey(), false
	isListed := func() bool {
		d := boss.request(&wire.Up{Body: &wire.Up_ListMachines{ListMachines: &wire.ListMachines{}}})
		return slices.ContainsFunc(d.GetMachines().GetMachines(), func(m *wire.Machine) bool {
			return m.Id == uint64(state.MachineOf(guest.identity.ID)) && m.Label == label && m.Host == "here" &&
				hex.EncodeToString(m.Member) == member && m.Removed == removed
		})
	}
	harness.Await(t, "the machine's names", isListed)
	label = "laptop"
	k = mustGet(k.RenameSlot(owner, key.Recipient(), label))
	boss.must(putKeyring(k))
	harness.Await(t, "the machine's new label", isListed)
	boss.must(putKeyring(mustGet(k.Rotate(owner, k.Slots()[1].ID))))
	removed = true
	if guest.fencedSoon(); !isListed() {
		t.Error("the machine has lost its names")
	}
}

func TestBadRequestsForEdits(t *testing.T) { inVirtualTime(t, testBadRequestsForEdits) }

func testBadRequestsForEdits(t *testing.T) {
	m, _, owner := startWithVolume(t)
	f := projectMount{fakeMount: newMount(t, m)}
	f.helloAs(owner)
	for want, q := range map[lcfs.Kind]*wire.ListEdits{
		0:          {After: []byte("x"), Only: []uint64{1<<64 - 1, 0, 0}},
		lcfs.Stale: {Since: 7},
		lcfs.Limit: {Only: make([]uint64, state.MaxList+1)},
	} {
		if d := f.request(&wire.Up{Body: &wire.Up_ListEdits{ListEdits: q}}); lcfs.Kind(d.Kind) != want {
			t.Errorf("got %v, want %v", d, want)
		}
	}
}
