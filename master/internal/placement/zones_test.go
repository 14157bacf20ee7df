package placement

import (
	"testing"

	"lcfs/master/internal/state"
	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
)

// TestZoneWithTooManyShards: a chunk counts if it cannot lose a zone, and Plan can change that.
// Otherwise the status would ask the administrator to wait for ever.
func TestZoneWithTooManyShards(t *testing.T) {
	for _, c := range []struct {
		name, zones, chunk string
		dead               lcfs.ServerID
		want               string // "": the chunk does not count
	}{
		{"one shard in each zone", "xxyz", "1 - 2 3", "", ""},
		{"two in the first zone", "xxyz", "1 2 3 -", "", "x"},
		{"two in the last zone", "xyzz", "- 1 2 3", "", "z"},
		{"all in one zone", "xxxyz", "1 2 3 - -", "", "x"},
		{"a whole replica elsewhere", "xxyz", "1 2 3 w", "", ""},
		{"the shard is copied already", "xxyz", "1 2 3 2", "", ""},
		{"a stale shard elsewhere", "xxyz", "1 2 3 2!", "", "x"},
		{"a shard on a dead server", "wxxyz", "2 1 2 3 -", "a", "x"},
		{"the free zone is away", "xxyz", "1 2 3 -", "d", ""},
		{"too few zones for the code", "xxxy", "1 2 3 -", "", ""},
		{"a single zone", "xxxx", "1 2 3 -", "", ""},
	} {
		m := newModel(c.zones, 2, erasure.Code{Data: 2, Parity: 1}, c.chunk)
		m.dead[c.dead] = true
		if zone, found := m.cluster().FindOnlyZone(&m.c); found != (c.want != "") || (found && zone != c.want) {
			t.Errorf("%s: got %q, %v; want %q", c.name, zone, found, c.want)
		}
		m.rest(t, 1)
		if zone, found := m.cluster().FindOnlyZone(&m.c); found {
			t.Errorf("%s: at rest, zone %s has too many shards: %s", c.name, zone, m)
		}
	}
}

// TestShardOnItsWay: the chunk counts until the copy into the free zone has ended.
func TestShardOnItsWay(t *testing.T) {
	m := newModel("xxyz", 2, erasure.Code{Data: 2, Parity: 1}, "1 2 3 2")
	m.c.Replicas[3].State = state.ReplicaCopying
	if zone, found := m.cluster().FindOnlyZone(&m.c); !found || zone != "x" {
		t.Errorf("got %q, %v", zone, found)
	}
}
