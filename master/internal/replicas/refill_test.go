package replicas

import (
	"slices"
	"testing"

	"lcfs/master/internal/placement"
	"lcfs/master/internal/state"
	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
)

func TestChooseRefillServers(t *testing.T) {
	states := map[rune]state.ReplicaState{'g': state.ReplicaGood, 's': state.ReplicaStale, 'c': state.ReplicaCopying,
		'e': state.ReplicaErasing}
	for _, test := range []struct {
		// A letter for each server: the state of its replica; '.' has none; F has no room either.
		servers string
		thin    bool
		want    string // the letters of the chosen servers
		refusal lcfs.Kind
	}{
		{servers: "...", want: ".."},
		{servers: "gs.", want: "."},
		{servers: "gss", want: "s"},
		{servers: "gce", want: "c"},
		{servers: "gge", want: "g"},
		{servers: "e", refusal: lcfs.Unavailable},
		{servers: "F.s", refusal: lcfs.NoSpace},
		{servers: "F.s", thin: true, want: "."},
		{servers: "FFs", thin: true, want: "s"},
		{servers: "FF", thin: true, refusal: lcfs.NoSpace},
	} {
		c, cl := &state.Chunk{Length: 1 << 20}, &placement.Cluster{Replicas: 2, MinReplicas: 2}
		for i, letter := range test.servers {
			s := placement.Server{ID: lcfs.ServerID([]rune{letter, '0' + rune(i)})}
			if slices.Contains([]rune(".ge"), letter) { // a stale replica leaves its room to the new one
				s.Free = 1 << 30
			}
			if st, has := states[letter]; has {
				c.Replicas = append(c.Replicas, state.Replica{Server: s.ID, State: st})
			}
			cl.Servers = append(cl.Servers, s)
		}
		chosen, err := chooseRefillServers(c, cl, test.thin)
		got := ""
		for _, id := range chosen {
			got += string(id[:1])
		}
		if got != test.want || lcfs.KindOf(err) != test.refusal {
			t.Errorf("%+v: got %q, %v", test, got, err)
		}
	}
}

func TestCountMissingBytes(t *testing.T) {
	s := survey{Cluster: placement.Cluster{Replicas: 3, Wanted: 3, Servers: []placement.Server{{ID: "a"}}}}
	off, on := codingPolicy{}, codingPolicy{settings: state.Settings{Replicas: 3}}
	on.codes[3] = erasure.Code{Data: 4, Parity: 2}
	for _, test := range []struct {
		holder lcfs.ServerID
		policy *codingPolicy
		want   uint64 // MiB
	}{{"gone", &off, 48}, {"a", &off, 32}, {"gone", &on, 24}} {
		c := &state.Chunk{State: state.ChunkClosed, Length: 16 << 20, Synced: 16 << 20, Live: 16 << 20,
			Replicas: []state.Replica{{Server: test.holder, State: state.ReplicaGood}}}
		if got := s.countMissingBytes(c, test.policy); got != test.want<<20 {
			t.Errorf("%+v: %d bytes are missing", test, got)
		}
	}
}
