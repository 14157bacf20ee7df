package replicas

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/master/internal/consensus"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

// TestPins: a chunk that was closed before a snapshot was taken has files that stay in that, too.
// Snapshots stop its compaction only if space is tight.
func TestPins(t *testing.T) {
	p := snapshotPins{state.AllVolumes: {goes: 20}, state.OnlyVolume(0): {stays: 10}, state.OnlyVolume(7): {99, 99}}
	for name, c := range map[string]struct {
		state.Chunk
		room                     int64
		now, later, roomy, tight bool
	}{
		"in no snapshot":                   {state.Chunk{Changed: 25, Live: 400}, 0, true, true, true, true},
		"with bytes of a snapshot":         {state.Chunk{Changed: 25, Live: 100, Kept: 1}, 999, false, true, true, false},
		"in a scheduled snapshot":          {state.Chunk{Changed: 15, Live: 100}, 999, false, true, true, false},
		"in a named snapshot":              {state.Chunk{Changed: 5, Live: 400}, 999, false, false, true, false},
		"nearly empty in a named snapshot": {state.Chunk{Changed: 5, Live: 100}, 999, false, false, true, true},
		"the same without room":            {state.Chunk{Changed: 5, Live: 100}, 99, false, false, true, false},
		"only in snapshots":                {state.Chunk{Changed: 5, Kept: 100}, 999, false, false, false, false},
	} {
		c.Length = 1000
		now, later := p.compactionFrees(&c.Chunk)
		roomy, tight := p.allowsCompaction(&c.Chunk, false, 0), p.allowsCompaction(&c.Chunk, true, c.room)
		if now != c.now ||
			later != c.later || roomy != c.roomy || tight != c.tight {
			t.Errorf("a chunk %s: wins %v, later %v; compacted %v, and if space is tight %v", name, now, later, roomy, tight)
		}
	}
}

// TestSlowMountHoldsUpNoCompaction has a mount that frees one byte whenever it is asked.
func TestSlowMountHoldsUpNoCompaction(t *testing.T) {
	machine, err := state.Open(state.Config{Dir: t.TempDir(), Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer machine.Close()
	do := func(cmd state.Command) *state.Result {
		entry, _ := state.Encode(1, cmd)
		return machine.Apply([]consensus.Entry{{Index: machine.AppliedIndex() + 1, Data: entry}})[0].(*state.Result)
	}
	sid, seq := lcfs.NewSessionID(), uint64(0)
	send := func(body state.Command) *state.Result {
		seq++
		return do(&state.SessionCommand{SID: sid, Seq: seq, Acked: seq - 1, Body: body})
	}
	server := state.Server{ID: "a", Role: lcfs.RoleChunkserver, State: state.ServerAlive, Boot: 1}
	do(&state.Init{Cluster: state.Cluster{Incarnation: 1, Settings: state.Settings{Replicas: 1, MinReplicas: 1}}})
	do(&state.CreateToken{Token: state.Token{Role: server.Role, Expiry: 2}})
	do(&state.Enrol{Server: server})
	do(&state.PutServer{Server: server})
	do(&state.BeginSession{Session: state.Session{SID: sid}})
	for do(&state.Sweep{}).More {
	}
	file := meta.Inode{Ino: send(&state.NewRange{Count: 1}).First, Mode: meta.TypeFile, Auth: []byte("a")}
	const size = 1000
	chunks := []lcfs.ChunkID{send(&state.OpenChunk{Servers: []lcfs.ServerID{"a"}}).Chunk}
	k := meta.Commit{Chunks: []meta.ChunkCommit{{Chunk: chunks[0], Length: 2 * size, Redo: make([]byte, 2*size)}}}
	shrink := func(*wire.Compact) bool {
		file.V++
		k.Inodes, k.Extents = []meta.Inode{file}, []meta.FileExtent{{Ino: file.Ino,
			Extent: meta.Extent{Len: size - uint32(file.V), Sealed: size, Chunk: chunks[0],
				Block: lcfs.ChunkHeaderSize}}}
		r := send(&state.Commit{Rows: k.Append(nil)})
		k = meta.Commit{Cut: []meta.ExtentKey{{Ino: file.Ino}}}
		return r.Kind == 0
	}
	shrink(nil)
	synctest.Test(t, func(t *testing.T) {
		c, began := newCompactor(&Manager{term: term.New(t.Context(), term.Config{State: machine})}), time.Now()
		done := c.awaitEmptied(chunks, c.buildRequest(chunks), shrink, c.m.term.Over)
		if took := time.Since(began); done || took != compactLimit {
			t.Errorf("after %v, done is %v", took, done)
		}
	})
}
