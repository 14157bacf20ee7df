package master

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// TestZoneEvents writes chunks during random outages and drains. After each event, the first
// HEALTHY must find every chunk in two zones. Every copy needs a cause: see countCauses.
func TestZoneEvents(t *testing.T) { runCase(t, "aaabb", newZoneTest("aaabb", 2, 4)) }

// TestHundredZoneEvents is the long form of TestZoneEvents.
func TestHundredZoneEvents(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for zones, replicas := range map[string]int{"aaabb": 2, "aaab": 3} {
		runCase(t, zones, newZoneTest(zones, replicas, 100))
	}
}

// zoneHistory is a cluster with zones. Its history consists of phases; each begins when servers go
// or come.
type zoneHistory struct {
	*checkedCluster
	random   *rand.Rand
	replicas int
	members  []int // indexes of servers

	holders map[lcfs.ChunkID][]int // when the phase began, or the chunk was written
	copied  uint64                 // the master's count of bytes, when the phase began
	erasing map[lcfs.ChunkID][]int // when the phase began
	exposed map[lcfs.ChunkID]int   // the replicas that were missing when several servers began to return

	drains  int
	lone    int // chunks that began a phase in one of several zones
	detours int // of these, the chunks whose repair could not use another zone
	copies  int // that were left at the end of their phase
	erased  int // other copies
}

// newZoneTest takes one letter for the zone of each server.
func newZoneTest(zones string, replicas, events int) func(*testing.T) {
	return func(t *testing.T) {
		seed := harness.Seed(t)
		t.Logf("scripts/test --seed %d -run=%s ./master", seed, t.Name())
		h := &zoneHistory{checkedCluster: newCheckedCluster(t, 0, replicas), replicas: replicas,
			random: rand.New(rand.NewPCG(seed, 0)), holders: map[lcfs.ChunkID][]int{}, exposed: map[lcfs.ChunkID]int{}}
		for _, zone := range zones {
			h.addMember(string(zone))
		}
		h.awaitRest()
		h.writeChunks()
		kinds := []func(int){h.stopZone, h.stopZone, h.stopOne, h.replaceServer}
		for i := range events {
			if i%len(kinds) == 0 {
				h.random.Shuffle(len(kinds), func(i, j int) { kinds[i], kinds[j] = kinds[j], kinds[i] })
			}
			kinds[i%len(kinds)](h.members[h.random.IntN(len(h.members))])
			h.awaitRest()
			h.endPhase()
		}
		time.Sleep(time.Duration(events) * 5 * time.Second) // nothing may move now
		h.endPhase()
		if wrong := h.listWrongReplicas(); len(wrong) > 0 {
			t.Error(wrong)
		}
		t.Logf("%d outages, %d drains, %d chunks; %d needs of a zone, %d possible detours; %d copies, and %d in vain",
			events-h.drains, h.drains, len(h.chunks), h.lone, h.detours, h.copies, h.erased)
	}
}

func nameChunkserver(i int) lcfs.ServerID { return lcfs.ServerID(fmt.Sprint("cs-", i)) }

func (h *zoneHistory) zoneOf(server int) string { return h.servers[server].cfg.Zone }

func (h *zoneHistory) addMember(zone string) {
	h.members = append(h.members, len(h.servers))
	h.addToZone(zone, h.t.TempDir())
	id := nameChunkserver(len(h.servers) - 1)
	harness.Await(h.t, "the server to take orders", func() bool {
		return h.m.leading.Load().servers.Streams()[id] != nil
	})
}

func (h *zoneHistory) stopOne(server int) { h.runOutage([]int{server}) }

// stopZone chooses a zone regardless of its size.
func (h *zoneHistory) stopZone(int) {
	zones := h.listZones(h.members)
	zone := zones[h.random.IntN(len(zones))]
	h.runOutage(slices.DeleteFunc(slices.Clone(h.members), func(i int) bool { return h.zoneOf(i) != zone }))
}

// runOutage ends before the repairs begin, or after them.
func (h *zoneHistory) runOutage(servers []int) {
	h.t.Logf("%v stop", servers)
	for _, i := range servers {
		h.stopServer(i)
	}
	h.awaitState(servers, state.ServerDead)
	h.writeChunks()
	time.Sleep(time.Duration(h.random.Int64N(int64(30 * time.Second))))
	h.endPhase()
	if len(servers) > 1 { // they return one by one, so a repair may use one before a holder is back
		for id, holders := range h.holders {
			h.exposed[id] = max(0, h.replicas-len(h.listRunning(holders)))
		}
	}
	for _, i := range servers {
		h.start(i)
	}
	h.awaitState(servers, state.ServerAlive)
	if len(servers) > 1 {
		h.excuseEarlyCopies()
	}
}

// excuseEarlyCopies excuses the copies that began while a zone was returning. The first server that
// is back offers a second zone to chunks whose holder there is still away. Later copies have no
// such cause.
func (h *zoneHistory) excuseEarlyCopies() {
	time.Sleep(10 * time.Millisecond) // for the copies under way
	synctest.Wait()
	for id, holders := range h.readHolders() {
		isNew := func(i int) bool { return !slices.Contains(h.holders[id], i) }
		if slices.ContainsFunc(holders, isNew) {
			h.exposed[id] = max(1, h.exposed[id])
		}
	}
}

// replaceServer drains a server before its successor joins, so a zone may vanish meanwhile.
func (h *zoneHistory) replaceServer(server int) {
	h.t.Logf("%d is drained", server)
	quiet := func(*wire.DrainProgress) error { return nil }
	mustGet(0, h.m.leading.Load().admin.Drain(h.t.Context(), nameChunkserver(server), quiet))
	h.stopServer(server)
	h.members = slices.DeleteFunc(h.members, func(i int) bool { return i == server })
	h.drains++
	h.checkHealth()
	h.writeChunks()
	h.endPhase()
	h.addMember(h.zoneOf(server))
}

func (h *zoneHistory) awaitState(servers []int, want state.ServerState) {
	for _, i := range servers {
		harness.Await(h.t, fmt.Sprint("server ", i, " to reach state ", want), func() bool {
			row, _ := h.m.self.Server(nameChunkserver(i))
			return row.State == want
		})
	}
}

// writeChunks leaves some chunks open. It writes none that would have a single replica.
func (h *zoneHistory) writeChunks() {
	if len(h.listRunning(h.members)) < 2 {
		return
	}
	for range 1 + h.random.IntN(2) {
		id := lcfs.ChunkID(h.write(1000, h.random.IntN(4) > 0))
		h.holders[id] = h.readHolders()[id]
	}
}

func (h *zoneHistory) listRunning(servers []int) []int {
	return slices.DeleteFunc(slices.Clone(servers), func(i int) bool { return h.servers[i].stop == nil })
}

func (h *zoneHistory) listZones(servers []int) []string {
	zones := map[string]bool{}
	for _, i := range servers {
		zones[h.zoneOf(i)] = true
	}
	return slices.Sorted(maps.Keys(zones))
}

// readHolders returns the members that have each chunk, even if they do not run.
func (h *zoneHistory) readHolders() map[lcfs.ChunkID][]int {
	return h.readReplicas((*state.Replica).Has)
}

func (h *zoneHistory) readReplicas(matches func(*state.Replica) bool) map[lcfs.ChunkID][]int {
	holders := map[lcfs.ChunkID][]int{}
	for _, c := range Chunks(h.m) {
		for _, i := range h.members {
			if r := c.Replica(nameChunkserver(i)); r != nil && matches(r) {
				holders[c.ID] = append(holders[c.ID], i)
			}
		}
	}
	return holders
}

// checkHealth reports whether the status says HEALTHY, and fails the test if that is not true.
func (h *zoneHistory) checkHealth() bool {
	if h.m.leading.Load().reporter.Status().Health != status.Healthy {
		return false
	}
	for id, holders := range h.readHolders() {
		if len(h.listZones(holders)) < min(2, len(h.listZones(h.members))) {
			h.t.Fatalf("the status says HEALTHY, but chunk %v lies in one zone, on %v", id, holders)
		}
	}
	return true
}

// awaitRest waits for HEALTHY, and until no replica is missing or surplus.
func (h *zoneHistory) awaitRest() {
	for began := time.Now(); ; time.Sleep(time.Second) {
		isResting := h.checkHealth()
		for _, holders := range h.readHolders() {
			isResting = isResting && len(holders) == h.replicas
		}
		if isResting {
			return
		}
		if time.Since(began) > 10*time.Minute {
			h.t.Fatalf("no rest: %+v\n%v", h.m.leading.Load().reporter.Status().Reasons, h.readHolders())
		}
	}
}

// isOtherZoneErasing reports whether all running servers outside a zone were erasing a chunk when
// the phase began. They take no copy until then, and a repair does not wait for them.
func (h *zoneHistory) isOtherZoneErasing(id lcfs.ChunkID, zone string) bool {
	return !slices.ContainsFunc(h.listRunning(h.members), func(i int) bool {
		return h.zoneOf(i) != zone && !slices.Contains(h.erasing[id], i)
	})
}

// countCauses returns the copies that a chunk may get in this phase, and whether some of them may
// be in vain.
func (h *zoneHistory) countCauses(id lcfs.ChunkID) (copies int, mayBeInVain bool) {
	before := h.listRunning(h.holders[id])
	copies, mayBeInVain = max(h.exposed[id], h.replicas-len(before)), h.exposed[id] > 0
	zones := h.listZones(before)
	if len(zones) != 1 || len(h.listZones(h.listRunning(h.members))) == 1 {
		return copies, mayBeInVain
	}
	h.lone++
	if copies > 0 && h.isOtherZoneErasing(id, zones[0]) {
		h.detours++
		return copies + 1, true
	}
	return max(copies, 1), mayBeInVain
}

// endPhase checks that each chunk has gained only the replicas that it lacked, or one for a second
// zone. The count of bytes shows the copies that were erased again.
func (h *zoneHistory) endPhase() {
	synctest.Wait()
	now, copied := h.readHolders(), h.m.self.Copied.Load()
	kept, excused, length := 0, 0, uint64(0)
	for _, c := range Chunks(h.m) {
		causes, mayBeInVain := h.countCauses(c.ID)
		gained := len(slices.DeleteFunc(slices.Clone(now[c.ID]), func(i int) bool {
			return slices.Contains(h.holders[c.ID], i)
		}))
		if gained > causes {
			h.t.Errorf("chunk %v needed %d copies, but went from %v to %v", c.ID, causes, h.holders[c.ID], now[c.ID])
		} else if mayBeInVain {
			excused += causes - gained
		}
		kept, length = kept+gained, uint64(c.Length) // all have one length
	}
	erased := max(0, int((copied-h.copied)/length)-kept)
	if erased > excused {
		h.t.Errorf("%d copies were in vain, and only %d had a cause", erased, excused)
	}
	h.holders, h.copied, h.copies, h.erased = now, copied, h.copies+kept, h.erased+erased
	h.erasing = h.readReplicas(func(r *state.Replica) bool { return r.State == state.ReplicaErasing })
	clear(h.exposed)
}
