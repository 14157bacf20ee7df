package state

import (
	"testing"

	"lcfs/master/internal/consensus"
	"lcfs/pkg/lcfs"
)

// TestAllAreListed has more sessions and open chunks than one list holds.
func TestAllAreListed(t *testing.T) {
	m := openTest(t, t.TempDir())
	defer m.Close()
	var entries []consensus.Entry
	add := func(c Command) {
		b, err := Encode(1, c)
		if err != nil {
			t.Fatal(err)
		}
		entries = append(entries, consensus.Entry{Index: uint64(len(entries) + 1), Data: b})
	}
	server := Server{ID: "cs-1", Role: lcfs.RoleChunkserver, State: ServerAlive}
	add(&Init{Cluster{Settings: Settings{Replicas: 1, MinReplicas: 1}}})
	add(&CreateToken{Token{Role: server.Role, Expiry: 1 << 60}})
	add(&Enrol{Server: server})
	add(&PutServer{server})
	for range MaxList + 1 {
		sid := lcfs.NewSessionID()
		add(&BeginSession{Session{SID: sid}})
		add(&SessionCommand{SID: sid, Seq: 1, Body: &OpenChunk{Servers: []lcfs.ServerID{server.ID}}})
	}
	for _, r := range m.Apply(entries) {
		if err := r.(*Result).Err(); err != nil {
			t.Fatal(err)
		}
	}
	m.View(func(v *View) {
		if n := len(v.Sessions()); n != MaxList+1 {
			t.Errorf("%d sessions, want %d", n, MaxList+1)
		}
		seen := map[lcfs.ChunkID]bool{}
		for last := (Chunk{}); ; {
			page := v.OpenChunks(last.Session, last.ID, MaxList)
			if len(page) == 0 {
				break
			}
			for _, last = range page {
				seen[last.ID] = true
			}
		}
		if len(seen) != MaxList+1 {
			t.Errorf("%d open chunks, want %d", len(seen), MaxList+1)
		}
	})
}
