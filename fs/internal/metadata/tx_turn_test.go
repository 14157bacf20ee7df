package metadata

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

type turnRecorder struct {
	Master
	released []uint64
}

func (m *turnRecorder) ReleaseTurn(number uint64) { m.released = append(m.released, number) }

// TestTurnsGrow has an operation lose again and again.
func TestTurnsGrow(t *testing.T) {
	m := &turnRecorder{}
	v := &DB{master: m, cache: &cache{}, fetch: &fetcher{roundTrip: func() time.Duration { return 0 }}}
	var c contest
	first, second := v.nextFirmTurn(&c), v.nextFirmTurn(&c)
	if first.Wide || !second.Wide || second.Millis != 2*first.Millis {
		t.Errorf("asks for %v and %v", first, second)
	}
	if !slices.Equal(m.released, []uint64{first.Number}) {
		t.Errorf("releases %v", m.released)
	}
}

func TestSeries(t *testing.T) {
	for name, c := range map[string]struct {
		changes    int
		rest, wait time.Duration // after each change
		bytes      int
		isOnAtLast bool
	}{
		"few changes":        {changes: seriesLength - 1},
		"many changes":       {changes: seriesLength, bytes: 4000, isOnAtLast: true},
		"a person":           {changes: 100, rest: seriesGap},
		"waits for its turn": {changes: seriesLength, rest: time.Millisecond, wait: time.Second, isOnAtLast: true},
		"large files":        {changes: 100, bytes: holdBytes},
	} {
		synctest.Test(t, func(t *testing.T) {
			var s series
			for range c.changes {
				s.noteChange(time.Now())
				s.noteWrite(c.bytes)
				time.Sleep(c.rest)
				began := time.Now()
				time.Sleep(c.wait)
				s.noteWait(began)
			}
			if s.isOn() != c.isOnAtLast {
				t.Errorf("%s: the series is on: %v", name, s.isOn())
			}
		})
	}
}
