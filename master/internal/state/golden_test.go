package state

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// TestGolden holds the layouts of rows and commands: a change here is a change of the disk format.
func TestGolden(t *testing.T) {
	chunk := Chunk{ID: 1, Header: [64]byte{2}, Session: lcfs.SessionID{3}, State: ChunkClosed, Length: 4, Synced: 5,
		Root: rootOf(6),
		MAC:  [16]byte{7}, Live: 8, Changed: 9, Replicas: []Replica{{Server: "cs1", Epoch: 10, State: ReplicaGood}}}
	code := Code{erasure.Code{Data: 3, Parity: 2}, [2]lcfs.Hash{{11}, {12}}}
	coded := chunk
	coded.Code, coded.Replicas = code, []Replica{{"cs1", 10, ReplicaGood, 0}, {"cs2", 13, ReplicaCopying, 5}}
	server := Server{ID: "cs1", Role: lcfs.RoleChunkserver, State: ServerAlive, Addr: "a", Gossip: "b", Zone: "c",
		RaftID: "d", Boot: 1, Capacity: 2}
	var out strings.Builder
	for _, r := range append([]record{
		&Cluster{CID: lcfs.ClusterID{1}, Incarnation: 2, Secrets: []byte{3}, Settings: Settings{4, 5, 6}},
		&server,
		&Session{SID: lcfs.SessionID{1}, Client: "a", Host: "b", MountPoint: "c", Began: 2, Acked: 3},
		&Token{Hash: [32]byte{1}, Role: lcfs.RoleClient, Expiry: 2},
		&Keyring{Serial: 1, Data: []byte{2}},
		&chunk,
		&EraseOrder{Server: "cs1", Chunk: 1, Salt: lcfs.Salt{2}, Epoch: 3, After: 4},
		&Orphan{Ino: 1, Since: 2, Held: lcfs.SessionID{3}},
		&recordedResult{Hash: [16]byte{1}, Result: Result{Kind: lcfs.Conflict, Text: "a", Index: 2, Inodes: []lcfs.Ino{3},
			Chunk: 4, Length: 5, First: 6, Count: 7, More: true}},
		&totals{Applied: 1, NextRange: 2, NextChunk: 3, Sum: 4, Mark: StateChecksum{5, 6},
			Counters: Counters{Inodes: 7, Redo: 8}},
		&entry{Time: 1, Cmd: &Enrol{Token: [32]byte{2}, Server: server}},
		&entry{Time: 1, Cmd: &SessionCommand{SID: lcfs.SessionID{2}, Seq: 3, Acked: 2, Hash: [16]byte{4},
			Held: []lcfs.Ino{5},
			Body: &Commit{Rows: []byte{6}}}},
		&entry{Time: 1, Cmd: &SessionCommand{Body: &OpenChunk{D: 1, E: 2, Suite: 3, Salt: lcfs.Salt{4},
			VID:     [16]byte{5},
			Servers: fourServers}}},
		&entry{Time: 1, Cmd: &ReportReplica{Chunk: 1, Server: "cs1", Epoch: 2, Length: 3, Root: rootOf(4)}},
		&entry{Time: 1, Cmd: &BeginIncarnation{Incarnation: 1, Term: 2, Keyring: Keyring{Serial: 3, Data: []byte{4}}}},
		&entry{Time: 1, Cmd: &RaiseClusterVersion{To: 2}},
		&entry{Time: 1, Cmd: &PutSleepNote{SID: lcfs.SessionID{2}, Has: []byte{3}}},
		&entry{Time: 1, Cmd: &LastMount{MemberKey: [32]byte{2}, Client: "client-1", Host: "a", MountPoint: "/mnt", At: 3}},
		&entry{Time: 1, Cmd: &PutSecrets{Secrets: []byte{2}}},
		&entry{Time: 1, Cmd: &EraseReplica{Chunk: 1, Server: "cs1", Epoch: 2, Proven: fourServers}},
		&Event{Number: 1, At: 2, Kind: "a", Server: "cs1", Object: "b", Text: "c"},
		&Sample{At: 1, Values: []uint64{2, 3}},
		&entry{Time: 1, Cmd: &SetOption{Name: "a", Value: "b"}},
		&LastReport{Subject: "a", Value: "b"},
		&entry{Time: 1, Cmd: &RecordEvents{Events: []Event{{At: 2, Kind: "a", Server: "cs1", Object: "b", Text: "c"}},
			Reports: []LastReport{{Subject: "d", Value: "e"}}, Sample: Sample{At: 3, Values: []uint64{4}}}},
		&entry{Time: 1, Cmd: &Sweep{}},
		&ServerTransition{Server: "cs1", At: 1, Was: true, Left: true},
		&HeldRange{Good: 1, Other: 2, Sum: 3},
		&entry{Time: 1, Cmd: &FreeOrphans{Inos: []lcfs.Ino{2, 3}}},
		&totals{Applied: 1, format: indexedFormat, Indexed: 2, UsesTo: meta.ExtentKey{Ino: 3, Off: 4}, Transitions: 5},
		&coded,
		&entry{Time: 1, Cmd: &PlaceReplica{Chunk: 1, Server: "cs1", Shard: 2, Code: code, Proven: []Proof{{"cs2", 3}}}},
		&entry{Time: 1, Cmd: &TrimReplica{Chunk: 1, Server: "cs1", Epoch: 2, Proven: []Proof{{"cs2", 3}}}},
		&entry{Time: 1, Cmd: &AdoptReplica{Chunk: 1, Server: "cs1", Epoch: 2, Shard: 3, Code: code}},
		&entry{Time: 1, Cmd: &AdoptReplica{Chunk: 1, Server: "cs1", Epoch: 2}},
	}, slices.Concat(projectRecords(), backupRecords(), metadataRecords(), volumeRecords(), editRecords(),
		recentRecords())...) {
		fmt.Fprintf(&out, "%T %x\n", r, encodeRecord(nil, r))
	}
	compareWithGolden(t, out.String())
}

func compareWithGolden(t *testing.T, got string) {
	path := filepath.Join("testdata", "rows.golden")
	if *update {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Fatalf("layouts changed: %s", firstDifference(string(want), got))
	}
}

func amountPair(n int64) lcfs.Amount { return lcfs.Amount{Bytes: n, Files: n + 1} }

// projectRecords returns one of each row and command of projects.
func projectRecords() []record {
	reservation := Reservation{Project: 2, Session: lcfs.SessionID{3}, Held: amountPair(4), Renewed: 6}
	ofSession := func(body Command) *entry { return &entry{Time: 1, Cmd: &SessionCommand{Body: body}} }
	return []record{
		&totals{Applied: 1, format: projectFormat, Projects: 2},
		&Project{ID: 1, Outer: 2, Top: 3, Label: "a", Created: 4, Creator: [32]byte{5}, Volume: 6, Deleted: true,
			Quota: amountPair(7), Own: Rules{Replicas: 9, NoSnapshots: true},
			Used: amountPair(10), Reserved: amountPair(12)},
		&reservation,
		ofSession(&CreateProject{ID: 2, Creator: [32]byte{3}}),
		ofSession(&SetProject{ID: 2, Parts: PartBytes | PartReplicas | PartLabel, Quota: amountPair(3),
			Rules: Rules{Replicas: 5, NoSnapshots: true}, Label: "a"}),
		ofSession(&SetProject{ID: 2, Parts: PartFiles | PartSnapshots}),
		ofSession(&DeleteProject{ID: 2}),
		ofSession(&ReserveRoom{Project: 2, Keep: amountPair(3), Need: amountPair(5), Want: amountPair(7)}),
		&entry{Time: 1, Cmd: &ExpireReservation{reservation}},
		&omission{Top: 1, Outer: 2, Since: 3},
		&Chunk{ID: 1, Live: 9, Replicas: []Replica{{"cs1", 2, ReplicaGood, 0}}, Asked: 3, Ruled: RuledBytes{4, 0, 5}},
		ofSession(&OpenChunk{Servers: fourServers[:1], Replicas: 3}),
		&stake{Bytes: 1, Replicas: 2},
		&keptFile{Project: 1, Extents: 2},
		&ruleChange{Project: 1, Chunk: 2},
		&Levels{1, 2},
		ofSession(&Commit{Rows: []byte{2}, After: 3}),
		ofSession(&OverdrawRoom{ReserveRoom{Project: 2, Keep: amountPair(3), Need: amountPair(5),
			Want: amountPair(7)}}),
	}
}

// backupRecords returns one of each row and command of backups.
func backupRecords() []record {
	return []record{
		&Backup{Number: 1, Began: 2, Master: "m1", Automatic: true, Below: 3, Saved: true},
		&Chunk{ID: 1, Replicas: []Replica{{"cs1", 2, ReplicaGood, 0}}, ForMoves: true, Moved: 3},
		&entry{Time: 1, Cmd: &SessionCommand{Body: &OpenChunk{Servers: fourServers[:1], ForMoves: true}}},
		&entry{Time: 1, Cmd: &BeginBackup{Master: "m1", Automatic: true}},
		&entry{Time: 1, Cmd: &EndBackup{Number: 2, Saved: true}},
		&entry{Time: 1, Cmd: &ReleaseChunks{Chunks: []lcfs.ChunkID{2, 3}}},
	}
}

// metadataRecords returns the rows and the command that count the metadata of projects.
func metadataRecords() []record {
	return []record{
		&totals{Applied: 1, format: metadataFormat, Projects: 2, Counted: "d"},
		&Project{ID: 1, Metadata: 2},
		&entry{Time: 1, Cmd: &CountMetadata{}},
		&entry{Time: 1, Cmd: &HoldOffsite{Number: 2, Master: "m", Below: 3}},
		&Backup{Number: 1, Began: 2, Master: "m", Below: 3, Offsite: true},
	}
}
