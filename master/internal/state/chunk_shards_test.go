package state

import (
	"fmt"
	"slices"
	"testing"

	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/pki"
)

// shardCommand reads a line of a script:
//
//	shard CHUNK SERVER is=SHARD [k=N m=N roots=N] [proven=SERVERS [late=N]]
//	spare CHUNK SERVER proven=SERVERS [late=N]
//	adopt CHUNK SERVER is=SHARD [k=N m=N] [of=INCARNATION at=INDEX]
//
// late makes the epochs of the proofs older. Without of, adopt names the epoch of the row.
func (s *scripter) shardCommand(f []string, opt map[string]string, num func(string) uint64) Command {
	chunk, server, epoch := chunkNamed(f[1]), lcfs.ServerID(f[2]), s.epoch(f[1], f[2])
	shard := erasure.Shard(num("is"))
	code := Code{erasure.Code{Data: uint8(num("k")), Parity: uint8(num("m"))}, [2]lcfs.Hash{rootOf(num("roots"))}}
	var proven []Proof
	for _, id := range serverIDs(opt["proven"]) {
		proven = append(proven, Proof{id, s.epoch(f[1], string(id)) - lcfs.Epoch(num("late"))})
	}
	switch {
	case f[0] == "shard":
		return &PlaceReplica{chunk, server, shard, code, proven}
	case f[0] == "spare":
		return &TrimReplica{chunk, server, epoch, proven}
	case opt["of"] != "":
		epoch = lcfs.Epoch(num("of")<<48 | num("at"))
	}
	return &AdoptReplica{chunk, server, epoch, shard, code}
}

// checkCode checks that a chunk has a code exactly while it has a shard, and that all fits.
func checkCode(t testing.TB, c *Chunk, format uint8) {
	t.Helper()
	last := erasure.Whole
	for _, r := range c.Replicas {
		last = max(last, r.Shard)
	}
	if last == erasure.Whole && c.Code == (Code{}) {
		return
	}
	if last == erasure.Whole || last > c.Code.Shards() || !c.Code.Fits(c.Length) || c.State == ChunkOpen ||
		c.redoBytes() > 0 || len(c.Replicas) > MaxCodedReplicas || format < codedFormat {
		t.Errorf("%s, in a state of format %d", describeChunk(*c), format)
	}
}

// addServers enrols live chunkservers until there are n, and returns all of them.
func (w *workload) addServers(n int) []lcfs.ServerID {
	all := slices.Clone(fourServers)
	for len(all) < n {
		id := lcfs.ServerID(fmt.Sprint("s", len(all)))
		w.mustApply(&CreateToken{Token{Hash: [32]byte{1}, Role: lcfs.RoleChunkserver, Expiry: 1 << 60}})
		w.mustApply(&Enrol{Token: [32]byte{1}, Server: Server{ID: id, Role: lcfs.RoleChunkserver}})
		w.mustApply(&PutServer{Server{ID: id, Role: lcfs.RoleChunkserver, State: ServerAlive, Boot: 1}})
		all = append(all, id)
	}
	return all
}

func (w *workload) chunk(id lcfs.ChunkID) (c Chunk) {
	w.m.View(func(v *View) { c, _ = v.Chunk(id) })
	return c
}

// addLargeFile makes a file in a closed chunk that fits every code, with replicas on a and b.
func (w *workload) addLargeFile() lcfs.ChunkID {
	const length = 30 * lcfs.LeafSize
	c := w.chunk(w.mustApply(w.sessionCommand(&OpenChunk{Servers: fourServers[:2]})).Chunk)
	grow := meta.ChunkCommit{Chunk: c.ID, Length: length, Root: rootOf(1), Synced: length, SyncedRoot: rootOf(1)}
	for _, r := range c.Replicas {
		receipt := pki.Receipt{Server: r.Server, Epoch: r.Epoch}
		grow.Receipts = append(grow.Receipts, receipt.Append(nil))
	}
	ino := w.next
	w.next++
	w.nodes[ino] = &modelNode{parent: lcfs.RootIno}
	key := fmt.Sprintf("%d/n%d", lcfs.RootIno, ino)
	e := meta.Extent{Len: 100, Chunk: c.ID, Block: lcfs.ChunkHeaderSize, Sealed: 100 + lcfs.BlockOverhead}
	for !w.commit(0, &meta.Commit{Chunks: []meta.ChunkCommit{grow}, Dentries: []meta.Dentry{w.dentry(key, ino)},
		Extents: []meta.FileExtent{{Ino: ino, Extent: e}}}, lcfs.RootIno, ino) {
	}
	w.names[key] = ino
	w.mustApply(w.sessionCommand(&CloseChunk{c.ID}))
	for _, r := range c.Replicas {
		w.mustApply(&ReportReplica{c.ID, r.Server, r.Epoch, length, rootOf(1)})
	}
	return c.ID
}

// changeReplica gives a random command about one replica, which the state may refuse. If the
// command gives up a GOOD replica, the proven ones must survive any loss. gaveUp reports that case.
func (w *workload) changeReplica(id lcfs.ChunkID, server lcfs.ServerID) (gaveUp bool) {
	c, code := w.chunk(id), Code{Code: erasure.Code{Data: 2 + uint8(id%2), Parity: 1 + uint8(id%4/2)}}
	if w.rnd.IntN(20) == 0 {
		code.Data++
	}
	var r Replica
	var proven []Proof
	var held []erasure.Shard
	for _, p := range c.Replicas {
		var s Server
		w.m.View(func(v *View) { s, _ = v.Server(p.Server) })
		proof := Proof{p.Server, p.Epoch - lcfs.Epoch(w.rnd.IntN(10)/9)}
		if proven = append(proven, proof, proof); p.Server == server {
			r = p
		} else if proof.Epoch == p.Epoch && p.State == ReplicaGood && s.State == ServerAlive {
			held = append(held, p.Shard)
		}
	}
	shard := erasure.Shard(w.rnd.IntN(int(code.Shards()) + 2))
	switch n := w.rnd.IntN(20); {
	case r.State == ReplicaErasing:
		w.mustApply(&ConfirmErase{id, server, r.Epoch})
	case r.State == ReplicaCopying && n < 17:
		w.mustApply(&ReportReplica{id, server, r.Epoch, c.Length, c.Root})
	case n < 8:
		gaveUp = w.apply(&PlaceReplica{id, server, shard, code, proven}).Kind == 0
	case n < 16:
		gaveUp = w.apply(&TrimReplica{id, server, r.Epoch, proven}).Kind == 0
	case n < 17:
		w.apply(&AdoptReplica{Chunk: id, Server: server, Epoch: r.Epoch})
	case n < 18:
		w.apply(&AdoptReplica{id, server, (inc-1)<<48 | 1, shard, code})
	case n < 19:
		w.apply(&AddReplica{id, server})
	default:
		w.apply(&MarkStale{id, server, r.Epoch})
	}
	if gaveUp = gaveUp && r.State == ReplicaGood; gaveUp && fatalLosses(c.Code.Data, held) < 2 {
		w.t.Fatalf("%s gives up %s with proofs of the shards %v", describeChunk(c), server, held)
	}
	return gaveUp
}

// TestRandomShards changes the forms of replicas at random, while servers die, return and leave,
// and while the indexes are built. Counters, indexes and sums must follow, and a replay must agree.
func TestRandomShards(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for seed := range uint64(4) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			w := newWorkload(t, seed)
			defer w.m.Close()
			servers, chunks, gaveUp := w.addServers(7), []lcfs.ChunkID{}, 0
			for range 16 {
				chunks = append(chunks, w.addLargeFile())
			}
			for i := range 2000 {
				s := Server{ID: servers[w.rnd.IntN(len(servers))], Role: lcfs.RoleChunkserver, State: ServerAlive}
				switch n := w.rnd.IntN(100); {
				case i == 1500:
					s.State = ServerLeft
					w.mustApply(&PutServer{s})
				case i == 1700:
					w.mustApply(&BeginIncarnation{Incarnation: inc + 1})
				case i%400 == 399 && i < 1700:
					w.remove()
					w.freeOrphans()
				case n < 6:
					if n == 0 {
						s.State = ServerDead
					}
					w.apply(&PutServer{s})
				case n < 10 && i > 300*int(seed):
					w.mustApply(&Sweep{})
				case w.changeReplica(chunks[w.rnd.IntN(len(chunks))], s.ID):
					gaveUp++
				}
				if i%20 == 0 {
					if checkState(t, w.m); t.Failed() {
						t.Fatal("after step", i)
					}
				}
			}
			again := openTest(t, t.TempDir())
			defer again.Close()
			if again.Apply(w.log); digestRows(again) != digestRows(w.m) || gaveUp < 20 {
				t.Errorf("a replay comes to another state, or only %d replicas were given up", gaveUp)
			}
		})
	}
}

// TestCodedFormat checks that the first shard, and nothing before it, shuts out older masters.
func TestCodedFormat(t *testing.T) {
	w := newWorkload(t, 1)
	id, code := w.addLargeFile(), Code{Code: erasure.Code{Data: 2, Parity: 1}}
	w.mustApply(&RaiseClusterVersion{WithShards})
	for w.mustApply(&Sweep{}).More {
	}
	w.mustApply(&PlaceReplica{Chunk: id, Server: "c"})
	w.applyExpecting(lcfs.Invalid, &PlaceReplica{Chunk: id, Server: "d", Shard: 4, Code: code})
	if got := w.m.totals.encode()[0]; got != indexedFormat {
		t.Errorf("without a shard, row S has version %d", got)
	}
	w.mustApply(&PlaceReplica{Chunk: id, Server: "d", Shard: 3, Code: code})
	before := digestRows(w.m)
	if err := w.m.Close(); err != nil {
		t.Fatal(err)
	}
	m := openTest(t, w.m.cfg.Dir)
	defer m.Close()
	row := m.totals.encode()
	if row[0] != codedFormat || digestRows(m) != before {
		t.Errorf("after a restart, row S has version %d, or the rows differ", row[0])
	}
}

// TestWideRow fills a coded row, and lets all its shards grow. The row keeps more replicas than a
// row without a code may get.
func TestWideRow(t *testing.T) {
	w := newWorkload(t, 1)
	defer w.m.Close()
	for w.mustApply(&Sweep{}).More {
	}
	servers, id := w.addServers(MaxCodedReplicas+1), w.addLargeFile()
	code, extra := Code{Code: erasure.Code{Data: 6, Parity: 2}}, servers[MaxCodedReplicas]
	for i, s := range servers[2:MaxCodedReplicas] {
		w.mustApply(&PlaceReplica{Chunk: id, Server: s, Shard: erasure.Shard(1 + i%8), Code: code})
	}
	w.applyExpecting(lcfs.Limit, &PlaceReplica{Chunk: id, Server: extra, Shard: 1, Code: code})
	var proven []Proof
	for _, r := range w.chunk(id).Replicas[2:] {
		w.mustApply(&ReportReplica{id, r.Server, r.Epoch, 30 * lcfs.LeafSize, rootOf(1)})
		w.mustApply(&AdoptReplica{Chunk: id, Server: r.Server, Epoch: r.Epoch})
		proven = append(proven, Proof{r.Server, r.Epoch})
	}
	c := w.chunk(id)
	if c.Coded() || len(c.Replicas) != MaxCodedReplicas {
		t.Fatal(describeChunk(c))
	}
	checkState(t, w.m)
	w.applyExpecting(lcfs.Limit, &AddReplica{id, extra})
	w.mustApply(&EraseReplica{id, "a", c.Replicas[0].Epoch, servers})
	w.mustApply(&TrimReplica{id, "b", c.Replicas[1].Epoch, proven})
	checkState(t, w.m)
}

// TestMarginAllocations: every command that changes a replica computes the margin twice.
func TestMarginAllocations(t *testing.T) {
	c := Chunk{Code: Code{Code: erasure.Code{Data: 6, Parity: 2}}, Replicas: make([]Replica, MaxCodedReplicas)}
	for i := range c.Replicas {
		c.Replicas[i] = Replica{State: ReplicaGood, Shard: erasure.Shard(i % 9)}
	}
	if n := testing.AllocsPerRun(10, func() { c.Margin((*Replica).Has) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
