package replicas

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

// TestHalfGone has servers die at once, and one after another, which is when their chunks are made
// good in between.
func TestHalfGone(t *testing.T) {
	const good = state.ReplicaGood
	chunk := func(servers ...string) *state.Chunk {
		c := &state.Chunk{State: state.ChunkClosed, Length: 100}
		for i, s := range servers { // the later ones were made later
			c.Replicas = append(c.Replicas, state.Replica{Server: lcfs.ServerID(s), State: good, Epoch: lcfs.Epoch(i)})
		}
		return c
	}
	for _, c := range []struct {
		what    string
		alive   string
		leaving lcfs.ServerID
		chunks  []*state.Chunk
		half    bool
		bytes   int64
	}{
		{"one of three", "ab", "", []*state.Chunk{chunk("a", "b", "c")}, false, 0}, // where should it go?
		{"one of four", "abc", "", []*state.Chunk{chunk("a", "b", "d"), chunk("a", "b", "c")}, false, 100},
		{"three of six at once", "abc", "", []*state.Chunk{chunk("a", "b", "d"), chunk("b", "c", "e"),
			chunk("a", "c", "f")}, true, 300},
		{"the same, and one is being drained", "abc", "d", []*state.Chunk{chunk("a", "b", "d"), chunk("b", "c", "e"),
			chunk("a", "c", "f")}, false, 300},
		{"the third of six, long after two others", "abc", "", []*state.Chunk{chunk("a", "d", "b", "f"),
			chunk("b", "e", "c", "f")}, false, 200},
	} {
		r := newRepairer(&Manager{})
		r.m.backlog.Store(newBacklog())
		r.survey = surveyOf(3, c.alive)
		r.leaving = c.leaving
		for _, chunk := range c.chunks {
			r.found.addIfShort(r, chunk, Half)
		}
		if got := r.areHalfOfServersDead(); got != c.half || r.found.Bytes != c.bytes ||
			r.found.Waits[Half] != r.found.Chunks {
			t.Errorf("%s: half is gone: %v; %+v", c.what, got, r.found)
		}
	}
}

// TestPace: what was copied long ago, and a pause, say nothing about how long the rest takes.
func TestPace(t *testing.T) {
	var copied atomic.Uint64
	m := &Manager{rate: copyRate{copied: &copied}}
	now := time.Unix(0, 0)
	run := func(seconds int, rate uint64) string {
		for range seconds {
			m.rate.takeSample(now, rate > 0)
			now = now.Add(time.Second)
			copied.Add(rate)
		}
		return fmt.Sprint(m.PerSecond())
	}
	got := []string{run(2, 5), run(8, 5), run(60, 100), run(40, 0), run(10, 7)}
	if want := "[0 5 100 0 7]"; fmt.Sprint(got) != want {
		t.Errorf("%v bytes a second, want %s", got, want)
	}
}
