package replicas

import (
	"testing"
	"time"

	"lcfs/master/internal/placement"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
)

// surveyOf describes a cluster whose live servers have the names of these letters, and room.
func surveyOf(replicas int, alive string) survey {
	s := survey{Cluster: placement.Cluster{Replicas: replicas, Wanted: min(replicas, len(alive)),
		Present: len(alive)},
		alive: map[lcfs.ServerID]bool{}}
	for _, id := range alive {
		s.alive[lcfs.ServerID(id)] = true
		s.Servers = append(s.Servers, placement.Server{ID: lcfs.ServerID(id), Free: lcfs.MaxChunkSize})
		s.Zones = append(s.Zones, "")
	}
	return s
}

// TestSlowCopiesFail has repair meet a chunk while two attempts to mend it are running. When both
// have failed, repair pauses and counts the chunk as damaged.
func TestSlowCopiesFail(t *testing.T) {
	r := newRepairer(&Manager{term: &term.Term{}, Refiller: &Refiller{}})
	r.survey = surveyOf(2, "ab")
	c := &state.Chunk{ID: 1, State: state.ChunkClosed, Live: 1, Length: 100, Synced: 100, Replicas: []state.Replica{
		{Server: "a", State: state.ReplicaCopying}, {Server: "b", State: state.ReplicaCopying}}}
	r.short[c.ID] = &shortage{since: time.Now(), retry: time.Now().Add(time.Hour),
		tried: map[lcfs.ServerID]int{"a": 1, "b": 1}}
	if r.examineChunk(c); len(r.damaged) > 0 {
		t.Error("the chunk counts as damaged while its copies may succeed")
	}
	c.Replicas[0].State, c.Replicas[1].State = state.ReplicaStale, state.ReplicaStale
	if why := r.examineChunk(c); why != Retry || len(r.damaged) != 1 {
		t.Errorf("the chunk waits for reason %d, and %d chunks are damaged", why, len(r.damaged))
	}
	c.Replicas[0].State, c.Replicas[1].State = state.ReplicaGood, state.ReplicaGood
	if r.examineChunk(c); len(r.damaged)+len(r.short) > 0 {
		t.Error("repair remembers a chunk that is whole again")
	}
}

// TestStaleReplicaIsScannedAgain: the counters show no work for a stale replica, and its only
// examination may have met a survey in which its server was still dead.
func TestStaleReplicaIsScannedAgain(t *testing.T) {
	r, noWork := newRepairer(&Manager{term: &term.Term{}, Refiller: &Refiller{}}), &state.Tally{}
	want := func(when string, due bool) {
		t.Helper()
		r.rested = time.Now().Add(-2 * idlePause)
		if got := r.isScanDue(noWork); got != due {
			t.Errorf("%s: a scan is due: %v", when, got)
		}
	}
	r.survey = surveyOf(2, "ab")
	r.isScanDue(noWork)
	want("at rest", false)
	r.survey = surveyOf(2, "abc")
	want("after the server's return", true)
	r.examineChunk(&state.Chunk{ID: 1, State: state.ChunkClosed, Live: 1, Length: 100, Synced: 100,
		Replicas: []state.Replica{{Server: "a", State: state.ReplicaGood}, {Server: "b", State: state.ReplicaGood},
			{Server: "c", State: state.ReplicaStale}}})
	want("after an offer to the trimmer", true)
	want("after a scan that has found nothing", false)
}

// TestRefillEndsPause: the copies that failed while a chunk was lost delay none after its refill,
// also if repair needs several rounds to start them.
func TestRefillEndsPause(t *testing.T) {
	r := newRepairer(&Manager{term: &term.Term{}, Refiller: &Refiller{}})
	r.survey = surveyOf(3, "abc")
	c := &state.Chunk{ID: 1, State: state.ChunkClosed, Live: 1, Length: 100, Synced: 100, Replicas: []state.Replica{
		{Server: "a", State: state.ReplicaGood}, {Server: "b", State: state.ReplicaStale},
		{Server: "c", State: state.ReplicaStale}}}
	w := &shortage{lost: true, tried: map[lcfs.ServerID]int{"b": 4, "c": 4}}
	r.short[c.ID] = w
	for round := range 2 {
		w.retry = time.Now().Add(time.Hour) // as after the start of any copy
		if r.examineChunk(c) == Retry {
			t.Errorf("repair pauses in round %d", round)
		}
	}
}

// TestOutgrown: a chunk stays open with few replicas for a while if its mount wanted no more, but
// not if there could not be more when it was opened.
func TestOutgrown(t *testing.T) {
	grown := time.Unix(1000, 0)
	r := &repairer{survey: surveyOf(3, "abc")}
	r.grown[3] = grown
	for _, c := range []struct {
		opened, passed time.Duration // since more can be made · since it was opened
		live           int
		want           bool
	}{
		{-time.Second, 2 * time.Second, 2, true},
		{-time.Second, 2 * time.Second, 3, false},
		{time.Second, 2 * time.Second, 2, false},
		{time.Second, 2 * ThinLife, 2, true},
	} {
		opened := grown.Add(c.opened)
		chunk := &state.Chunk{State: state.ChunkOpen, Changed: opened.UnixNano()}
		if got := r.isOpenWithTooFewReplicas(chunk, c.live, opened.Add(c.passed)); got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
	r.Servers[0].Free = 0
	if !r.isOpenWithTooFewReplicas(&state.Chunk{State: state.ChunkOpen}, 2, grown) {
		t.Error("a chunk grows with two replicas, as the third server is full")
	}
	r.Servers[0].Doubt = placement.Suspect
	if r.isOpenWithTooFewReplicas(&state.Chunk{State: state.ChunkOpen}, 2, grown) {
		t.Error("the next chunk would have no more")
	}
}
