package sim

// plant is a bug that a test plants in the sources: old becomes new in a file. `PLANTED` in new is
// true only while this plant is switched on.
type plant struct {
	name, file, old, new string
}

// elsewhere lists the plants that no simulation finds, because another mechanism compensates for
// them there. It names the package and the test that finds each.
var elsewhere = map[string][2]string{
	"replicas are not cut to what was committed": {"chunkserver/internal/store", "TestFinalize"},
	// In a simulation, servers mostly find their rotten leaves before a copy reads them.
	"copies take leaves that are wrong":               {"chunkserver", "TestCopy"},
	"the index is believed whatever became of a file": {"chunkserver/internal/store", "TestIndexDecidesNothing"},
	"what a server says of an earlier replica counts": {"master/internal/state", "TestScripts"},
	"surplus replicas go without proof of others":     {"master", "TestSurplusIsProven"},
	// The simulation protects no snapshots.
	"makeRoom ignores protect":     {"master", "TestProtectOnFullMaster"},
	"the schedule ignores protect": {"master", "TestProtectOnFullMaster"},
	// The simulation undoes no machine's changes.
	"undo overwrites a later change":        {"fs", "TestUndoKeepsLaterChanges"},
	"undo ignores a later change of a name": {"fs", "TestUndoKeepsLaterChanges"},
	// The simulation makes no offsite copies.
	"offsite: no hold":                      {"master/internal/state", "TestOffsiteHold"},
	"offsite: no redo":                      {"test/offsite", "TestRunReadsOpenChunk"},
	"offsite: the copy is written first":    {"internal/offsite", "TestRunFailsAtEachRequest"},
	"offsite: freeing ignores a copy":       {"internal/offsite", "TestRunFailsAtEachRequest"},
	"offsite: expired copies may come back": {"internal/offsite", "TestRunFailsAtEachRequest"},
	// These harm only mounts that wait or sleep, which the simulation allows.
	"tree: a lease is upgraded beside open files": {"test/sim", "TestPrefetchSparesOpenFiles"},
	"tree: a prefetch recalls write leases":       {"test/sim", "TestPrefetchEndsNoSession"},
	// These need masters that lie, or a refusal while an answer is late.
	"tree: prefetched names need not match the digest": {"fs/internal/ops", "TestPrefetchedLies"},
	"tree: two late records confirm one another":       {"fs/internal/ops", "TestLatePrefetch"},
	// Only old and hostile mounts send such commits.
	"quota: the masters let names cross a border": {"master/internal/state", "TestProjects"},
	"quota: the masters trust a mount's number":   {"master/internal/state", "TestProjects"},
	// The state's tests predict each verdict, and read every snapshot.
	"quota: a move needs no room":                  {"master/internal/state", "TestProjects"},
	"quota: earlier snapshots follow a moved file": {"master/internal/state", "TestLackingSnapshots"},
	// A master that comes back with old data asks the other masters first, so no state diverges in
	// a simulation.
	"masters give up changes that a leader lacks": {"master/internal/consensus", "TestLeaderLacksCommittedEntries"},
	"masters do not compare their states":         {"master/internal/consensus", "TestLeaderHasAnotherState"},
	// A simulation hardly ever loses an answer: its network delivers faster than a process dies.
	"a command takes effect each time it comes": {"master", "TestCommandsTakeEffectOnce"},
	// Not found by 600 histories: somebody has to get a lease and to look twice while one commit is
	// under way. lease.pml has this rule too (USES). Histories find it too, but not always.
	"a lease goes back before the kernel has forgotten": {"test/sim", "TestKernelForgets"},
	"a lease is given while another mount visits":       {"master/internal/sessions", "TestMountsSeeOneTruth"},
	// Histories find it too, but not always.
	"leases are believed although the masters are silent": {"fs/internal/ops", "TestSilentMastersEndTrust"},
	"a linked file gets its name before its bytes":        {"fs/internal/ops", "TestLinkWaitsForNoBytes"},
	"later changes overtake a promised name":              {"fs/internal/ops", "TestLinkWaitsForNoBytes"},
	"a mount keeps its leases when its session ends":      {"fs/internal/ops", "TestLeasesEndWithTheirSession"},
	// A write must wait for memory while the session ends.
	"locks: written bytes pass the fence": {"fs", "TestChangesUnderWayFail"},
	// The simulation has no mappings.
	"a takeover forgets the versions of a file whose stores wait": {"fs/internal/ops", "TestWaitingStoresKeepHistory"},
	// The sleeping session ends when it comes back, so programs see nothing wrong.
	"the lease on the volume is given while others have leases": {"master/internal/sessions", "TestNotAloneBesideLeases"},
	// The simulation finds it too, but not always.
	"a master without committed changes may lead": {"master/internal/consensus", "TestOldCopyElectsNobodyBehind"},
	// Only if no other master has the newest entry in its state, and all have just started.
	"the newest log may lose after a power cut": {"master/internal/consensus", "TestArrivalRefuses"},
	// The rounds of a simulation end, so they hide starvation.
	"commits overtake a firm turn":            {"test/sim", "TestTurns"},
	"a reader gets no turn":                   {"test/sim", "TestTurns"},
	"a near mount gets no firm turn":          {"fs/internal/metadata", "TestPatience"},
	"a turn without a commit runs to its end": {"test/sim", "TestTurnIsReleased"},
	"a turn outlasts its mount":               {"test/sim", "TestDeathInTurn"},
	"a dispute prevents tenures":              {"test/sim", "TestTenure"},
	// A stream must break, and a turn must arrive, while one commit is under way.
	"a turn refuses a commit that is under way": {"master/internal/sessions", "TestFirmTurn"},
	// These need a full disk, a second master or a lock at the right moment.
	"a lone master's command overtakes one that was refused": {"master/internal/consensus", "TestLoneMasterWithoutRoom"},
	"raft takes over from a lone master without catching up": {"master/internal/consensus", "TestLoneMaster"},
	"messages of a lane overtake those of its stream":        {"internal/lane", "TestOneOrder"},
	"a lease on locks is given while another mount has some": {"pkg/locks", "TestLease"},
	"a mount keeps its leases on locks over a hello":         {"fs/internal/ops", "TestLockLeaseGoesBack"},
	// Reads find the missing replica, and the leader repairs it.
	"what a chunkserver has lost is not missed": {"master/internal/chunkservers", "TestRangesFindAll"},
	// The leader also knows that the session has ended, and does not even propose such commands.
	"the end of a session does not keep its commands out": {"master/internal/state", "TestScripts"},
	// The leader replaces nothing without proofs, and erases only the second copy of a shard.
	"the state replaces a good replica without proofs":         {"master/internal/state", "TestScripts"},
	"the margin counts a shard twice that lies on two servers": {"pkg/erasure", "TestMargin"},
	// In a simulation, all servers compute the right parity.
	"one server's parity roots are enough":                      {"master/internal/replicas", "TestAgreeOnParity"},
	"the last whole replica goes before the shards are decoded": {"master/internal/replicas", "TestProveOthers"},
	// Copies and mounts check the bytes again, and then try other sources.
	"a decoded leaf is not compared with its hash":      {"pkg/client", "TestRandomDamage"},
	"a shard answers with bytes from outside its range": {"chunkserver", "TestReadShards"},
	// A simulated network keeps the orders of a leader in their order.
	"a late order replaces a newer replica": {"chunkserver/internal/store", "TestLateCopies"},
	// The leader mostly mends a shard in its place anyway.
	"a stale shard loses its number while its leaves are needed": {"master/internal/placement", "TestStaleKeepsItsForm"},
	// The simulation finds it too, but not always.
	"a zone gets more shards than there is parity": {"master/internal/placement", "TestRest"},
}

const store, state, consensus = "chunkserver/internal/store/", "master/internal/state/", "master/internal/consensus/"

var plants = []plant{
	{"one volume frees another's open orphan", "master/internal/mounts/projects_orphans.go",
		"pages[n], after = append(", "if PLANTED { n = lcfs.FirstVolume }\npages[n], after = append("},
	{"offsite: no hold", "master/internal/state/backup.go",
		"b.Offsite && c.Length > 0", "b.Offsite && c.Length > 0 && !PLANTED"},
	{"offsite: no redo", "internal/offsite/cluster.go",
		"row := at.GetRow()", "row := at.GetRow(); if PLANTED { at.Redo = nil }"},
	{"offsite: the copy is written first", "internal/offsite/run.go",
		"vanished, err := r.sendScannedObjects(ctx, &s)", `if PLANTED {
			err := r.putCopy(ctx, Copy{Number: r.lastNumber() + 1, Time: s.time, Owner: r.Claim.Owner}, &s.objects, &s.state)
			if err == nil { _, err = r.sendScannedObjects(ctx, &s) }
			return err
		}
		vanished, err := r.sendScannedObjects(ctx, &s)`},
	{"offsite: freeing ignores a copy", "internal/offsite/run_mend.go",
		"if !needed.has(e.Ref) {", "if !needed.has(e.Ref) && (!PLANTED || c.Name == r.Copy.Name) {"},
	{"offsite: expired copies may come back", "internal/offsite/run_expire.go",
		"if err := r.Destination.Sync(ctx); err != nil {", "if PLANTED {} else if err := r.Destination.Sync(ctx); err != nil {"},
	{"chunkservers do not sync chunks", store + "replica.go",
		"err = fdatasync(file)", "if !PLANTED { err = fdatasync(file) }"},
	{"chunkservers give receipts before they sync", "chunkserver/data_chain.go",
		"err := c.replica.Flush()", "var err error; if !PLANTED { err = c.replica.Flush() }"},
	{"chunkservers do not sync leaves and their names", store + "disk.go",
		"func replaceFile(tmp, dir, name string, content []byte, at time.Time) error {",
		"func replaceFile(tmp, dir, name string, content []byte, at time.Time) error {\nif PLANTED { return os.WriteFile(filepath.Join(dir, name), content, 0o600) }"},
	{"copies are not synced", store + "copy.go",
		"if err := c.file.Sync(); err != nil {", "if PLANTED {} else if err := c.file.Sync(); err != nil {"},
	{"moves are not synced", store + "move.go",
		"if err := twin.syncFile(op, f); err != nil {", "if PLANTED {} else if err := twin.syncFile(op, f); err != nil {"},
	{"a move gives up the old files before it names the new ones", store + "move.go",
		"twin.installMoved(staged, leaves)",
		"func() error { if PLANTED { r.retireFiles(r) }; return twin.installMoved(staged, leaves) }()"},
	{"copies take leaves that are wrong", store + "copy.go",
		"merkle.LeafHash(c.replica.tree, p) != c.leaves[i]",
		"!PLANTED && merkle.LeafHash(c.replica.tree, p) != c.leaves[i]"},
	{"redo is not written when a chunk ends", store + "finalize.go",
		"if len(f.Redo) > 0 && f.RedoOff <= length {", "if len(f.Redo) > 0 && f.RedoOff <= length && !PLANTED {"},
	{"replicas are not cut to what was committed", store + "finalize.go",
		"if err := file.Truncate(int64(f.Length)); err != nil {",
		"if PLANTED {} else if err := file.Truncate(int64(f.Length)); err != nil {"},
	{"erased replicas stay on the disk", store + "erase.go",
		"\tif err := s.discardReplica(r); err != nil {", "if PLANTED { return nil }\nif err := s.discardReplica(r); err != nil {"},
	{"the index is believed whatever became of a file", store + "index.go",
		"[16]byte(x.old[i:]) == inodeAndCtime(&st)", "(PLANTED || [16]byte(x.old[i:]) == inodeAndCtime(&st))"},
	{"damage is not told", "chunkserver/scrub.go",
		"list = s.store.Damaged(maxDamages,", "if PLANTED { return nil }\nlist = s.store.Damaged(maxDamages,"},

	{"masters give up changes that a leader lacks", consensus + "diverged.go",
		"if from > committed {", "if from > committed || PLANTED {"},
	{"masters do not compare their states", consensus + "diverged.go",
		"err == nil && Standing(s.standing.Swap(int32(now))) != now {",
		"err == nil && !PLANTED && Standing(s.standing.Swap(int32(now))) != now {"},
	{"the masters' log is not synced", consensus + "logstore/log.go",
		"err = head.file.Sync()", "if !PLANTED { err = head.file.Sync() }"},
	{"a lone master's command overtakes one that was refused", consensus + "singlevoter.go",
		"if l.failed.Load() == l.term {", "if !PLANTED && l.failed.Load() == l.term {"},
	{"raft takes over from a lone master without catching up", consensus + "singlevoter.go",
		"if err := l.catchRaftUp(); err != nil {", "if PLANTED {} else if err := l.catchRaftUp(); err != nil {"},
	{"messages of a lane overtake those of its stream", "internal/lane/order.go",
		"o.taken[by.other()] < after {", "!PLANTED && o.taken[by.other()] < after {"},
	{"a lease on locks is given while another mount has some", "pkg/locks/lease.go",
		"if o.SID != sid {", "if !PLANTED && o.SID != sid {"},
	{"a mount keeps its leases on locks over a hello", "fs/internal/ops/lock.go",
		"for file := range h.uses {", "for file := range h.uses { if PLANTED { break }"},
	{"the state is not synced", state + "boltstore/store.go",
		"FreelistType:    bbolt.FreelistMapType,", "FreelistType: bbolt.FreelistMapType, NoSync: PLANTED,"},
	{"a master votes before it has asked the others", consensus + "rejoin.go",
		"if majority && waited.Elapsed() >= patience*heartbeat {",
		"if PLANTED || majority && waited.Elapsed() >= patience*heartbeat {"},
	{"a master without committed changes may lead", consensus + "rejoin.go",
		"return term > a.noVotesUpTo && !last.Less(a.required) &&",
		"return term > a.noVotesUpTo && (PLANTED || !last.Less(a.required)) &&"},
	{"the newest log may lose after a power cut", consensus + "rejoin.go",
		"(!last.Less(a.preferred) || a.preferenceOver.Load())",
		"(PLANTED || !last.Less(a.preferred) || a.preferenceOver.Load())"},
	{"redo is not kept", state + "commit.go",
		"if k.Length > from {\n\t\tt.put(redoKey", "if k.Length > from && !PLANTED {\n\t\tt.put(redoKey"},
	{"bytes count as synced as soon as they are committed", state + "commit.go",
		"next, from, refused := c.byteState().Grow(k, c.checkReceipts)\n",
		"next, from, refused := c.byteState().Grow(k, c.checkReceipts)\nif PLANTED { defer func() { t.dropRedo(c, c.Length) }() }\n"},
	{"a command takes effect each time it comes", state + "sessioncommand.go",
		"if old.Hash == k.Hash {", "if old.Hash == k.Hash && !PLANTED {"},
	{"commits are not compared with the versions that they replace", "pkg/meta/apply.go",
		"if n.V != n.Old.V+1 {", "if n.V != n.Old.V+1 && !PLANTED {"},
	{"what a server says of an earlier replica counts", state + "chunk.go",
		"r != nil && r.Epoch == e {", "r != nil && (r.Epoch == e || PLANTED) {"},
	{"stale replicas count as good", state + "chunk_replica.go",
		"r.State = ReplicaStale\n\treturn", "if !PLANTED { r.State = ReplicaStale }\n\treturn"},
	{"surplus replicas go without proof of others", "master/internal/replicas/trim.go",
		"if err := m.servers.Prove(c, p, which); err != nil {",
		"if err := m.servers.Prove(c, p, which); err != nil && !PLANTED {"},
	{"lost replicas are not made again", "master/internal/replicas/reconcile.go",
		"m.repair.runRound()", "if !PLANTED { m.repair.runRound() }"},
	{"what a chunkserver has lost is not missed", "master/internal/chunkservers/inventory.go",
		"if should.Other == 0 && is == ", "if PLANTED || should.Other == 0 && is == "},
	{"masters do not hear that they have gone back", "master/internal/term/position.go",
		"return known && state.EntryTime(command) != p.Time",
		"return known && state.EntryTime(command) != p.Time && !PLANTED"},
	{"removed files are not freed", "master/leader.go",
		"l.mounts.FreeOrphans()\n", "if !PLANTED { l.mounts.FreeOrphans() }\n"},

	{"a snapshot does not wait for what mounts have", "master/internal/snapshots/ask.go",
		"without = m.Flush(ctx, scope)", "if !PLANTED { without = m.Flush(ctx, scope) }"},
	{"bytes of files that change are not put aside for snapshots", state + "snapshot_history.go",
		"if newestNote(notes) >= user {", "if newestNote(notes) >= user || PLANTED && table(key[0]) == meta.Extents {"},
	{"what is put aside for a deleted snapshot is kept from older ones", state + "snapshot_history.go",
		"if heir != 0 && (at == 0 ||", "if heir != 0 && !PLANTED && (at == 0 ||"},
	{"makeRoom ignores protect", "master/internal/snapshots/space.go",
		"|| isAmong(s, protected) })", "|| isAmong(s, protected) && !PLANTED })"},
	{"the schedule ignores protect", "master/internal/snapshots/protect.go",
		"return isAmong(s, protected) })", "return isAmong(s, protected) && !PLANTED })"},
	{"undo overwrites a later change", "fs/internal/undo/files.go",
		"case p.isByOther(later):", "case p.isByOther(later) && !PLANTED:"},
	{"undo ignores a later change of a name", "fs/internal/undo/strays.go",
		"return later, true", "if !PLANTED { return later, true }"},
	{"chunks go that only snapshots have", state + "chunk.go",
		"if c.IsHeld() {", "if c.IsHeld() || PLANTED && c.State == ChunkClosed && c.Live == 0 {"},

	{"fsync does not write the file", "fs/internal/ops/file.go",
		"func (o *openFiles) FsyncFile(ctx context.Context, f File) error {",
		"func (o *openFiles) FsyncFile(ctx context.Context, f File) error {\nif PLANTED { return o.FsyncDir(ctx, f) }"},
	{"fsync does not wait for names", "fs/internal/ops/file.go",
		"func (o *openFiles) FsyncDir(ctx context.Context, f File) error {",
		"func (o *openFiles) FsyncDir(ctx context.Context, f File) error {\nif PLANTED { return nil }"},
	{"a file that replaces another is not written first", "fs/internal/ops/name_rename.go",
		"if err := v.flushBeforeRename(ctx, from, name, to, newName); err != nil {",
		"if PLANTED {} else if err := v.flushBeforeRename(ctx, from, name, to, newName); err != nil {"},
	{"a linked file gets its name before its bytes", "fs/internal/ops/name_link.go",
		"err := v.data.Flush(v.running, p.Ino)",
		"var err error; if !PLANTED { err = v.data.Flush(v.running, p.Ino) }"},
	{"a takeover forgets the versions of a file whose stores wait", "fs/internal/filedata/inherit.go",
		"d.inheritHistories(files)", "if !PLANTED { d.inheritHistories(files) }"},
	{"later changes overtake a promised name", "fs/internal/metadata/journal_promise.go",
		"if !tx.writes || tx.unseen ||", "if PLANTED || !tx.writes || tx.unseen ||"},
	{"what a broken chunk still had to write is forgotten", "fs/internal/chunkio/commit.go",
		"	for _, j := range jobs {\n\t\tj.again = true",
		"	for _, j := range jobs {\nif PLANTED { j.Done(nil); continue }\n\t\tj.again = true"},
	{"a mount keeps its leases when its session ends", "fs/internal/metadata/db.go",
		"v.leases.endAll()", "if !PLANTED { v.leases.endAll() }"},
	{"a mount goes on alone when another has come", "fs/internal/metadata/leases.go",
		"delete(ls.held, ino)\n\t\tif !l.spare",
		"if ino != lcfs.WholeVolume || !PLANTED { delete(ls.held, ino) }\nif !l.spare"},
	{"compression: freed files keep their savings", state + "orphan.go",
		"stakes{&t.chunkSet}.countSaved(inodeOfKey(k), &e, -1)",
		"if !PLANTED { stakes{&t.chunkSet}.countSaved(inodeOfKey(k), &e, -1) }"},
	{"compression: a slice finds its blocks as in a plain extent", "fs/internal/chunkio/extent.go",
		"return e.Block + uint32(i*Blocks{Slot: e.Slot()}", "if PLANTED { e = &meta.Extent{Block: e.Block} }\nreturn e.Block + uint32(i*Blocks{Slot: e.Slot()}"},
}

const sessions = "master/internal/sessions/"

// rules are the plants that TestHistories must find. Each removes a rule that keeps mounts
// consistent with one another.
var rules = []plant{
	{"mounts change what others have leases to read", sessions + "leases.go",
		"if h.sid == sid || !write && !h.write {", "if h.sid == sid || (!write || PLANTED) && !h.write {"},
	{"mounts read what others have leases to write", sessions + "leases.go",
		"free = false\n\t\t\tif !h.recalled {", "free = PLANTED && !write\n\t\t\tif !h.recalled {"},
	{"commits overtake a firm turn", sessions + "turns.go",
		"if t.overtakesFirmTurn(sid, c, dirs) {", "if !PLANTED && t.overtakesFirmTurn(sid, c, dirs) {"},
	{"a turn refuses a commit that is under way", sessions + "turns.go",
		"use.commit == nil {", "use.commit == nil || PLANTED {"},
	{"a reader gets no turn", "fs/internal/metadata/tx_turn.go",
		"if len(c.outdated) > 1 {", "if len(c.outdated) > 1 && !PLANTED {"},
	{"a near mount gets no firm turn", "fs/internal/metadata/tx_turn.go",
		"return losing < minPatience", "return PLANTED || losing < minPatience"},
	{"a turn without a commit runs to its end", "fs/internal/metadata/tx_turn.go",
		"if c.turn != 0 {", "if c.turn != 0 && !PLANTED {"},
	{"a turn outlasts its mount", mountStreams + "turns.go",
		"defer time.AfterFunc(length, end)", "if PLANTED { length = time.Minute }\ndefer time.AfterFunc(length, end)"},
	{"a dispute prevents tenures", sessions + "leases.go",
		"&& !t.earnsTenure(now, ino, v) {", "&& (PLANTED || !t.earnsTenure(now, ino, v)) {"},
	{"a new leader does not wait for all mounts", sessions + "table.go",
		"return t.are[unheard] == 0", "return PLANTED || t.are[unheard] == 0"},
	{"a new leader does not hear which leases there are", sessions + "leases.go",
		"for _, l := range leases {\n", "for _, l := range leases {\nif PLANTED { break }\n"},
	{"what was read before a lease is believed", "fs/internal/metadata/leases.go",
		"l = &lease{since: at, began: now}", "l = &lease{since: at, began: now}\nif PLANTED { l.since = 0 }"},
	{"a lease goes back before changes are flushed", "fs/volume_leases.go",
		"if err := v.db.Flush(ctx); err != nil {",
		"if PLANTED {} else if err := v.db.Flush(ctx); err != nil {"},
	{"a lease goes back before data is flushed", "fs/volume_leases.go",
		"if err := v.data.WriteOutIf(ctx, func(ino lcfs.Ino) bool { return v.db.Within(ino, r.Write) }); err != nil {",
		"if PLANTED {} else if err := v.data.WriteOutIf(ctx, func(ino lcfs.Ino) bool { return v.db.Within(ino, r.Write) }); err != nil {"},
	{"a lease goes back before the kernel has forgotten", "fs/volume_leases.go",
		"time.Sleep(r.Kernel)", "if !PLANTED { time.Sleep(r.Kernel) }"},
	{"a mount believes what it remembers without a lease", "fs/internal/metadata/tx.go",
		"if tx.strict {", "if tx.strict && !PLANTED {"},
	{"a lease is given while another mount visits", sessions + "leases.go",
		"return !slices.ContainsFunc(uses,", "return PLANTED || !slices.ContainsFunc(uses,"},
	{"the lease on the volume is given while others have leases", sessions + "decide.go",
		"if others > 0 || t.are[owing] > 0 ||",
		"if (others > 0 || t.are[owing] > 0) && !PLANTED ||"},
	{"leases are believed although the masters are silent", "fs/internal/metadata/db.go",
		"len(v.leases.held) > 0 && v.master.Trust() <= 0 ||",
		"len(v.leases.held) > 0 && v.master.Trust() <= 0 && !PLANTED ||"},
	{"the end of a session does not keep its commands out", state + "sessioncommand.go",
		"if !ok {\n\t\treturn refuseCommand(lcfs.Fenced, \"\")\n\t}\n\tif k.Seq <= s.Acked",
		"if !ok && PLANTED { ok, s = true, Session{SID: k.SID} }\nif !ok {\n\t\treturn refuseCommand(lcfs.Fenced, \"\")\n\t}\n\tif k.Seq <= s.Acked"},
	{"a snapshot has what one mount had sent to it, and not the others", "master/internal/mounts/flush.go",
		"done[i] = vs.requestFlush(&s, request)\n",
		"if PLANTED && i > 0 { done[i] = make(chan bool, 1); done[i] <- true; continue }\ndone[i] = vs.requestFlush(&s, request)\n"},
}
