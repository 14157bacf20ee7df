package session

import (
	"testing"
	"time"
)

func TestTripMeter(t *testing.T) {
	const ms = time.Millisecond
	m := newTripMeter("192.0.2.1:9400")
	for _, step := range []struct{ at, took, want time.Duration }{
		{time.Second, 30 * ms, 30 * ms},
		{2 * time.Second, 2 * ms, 2 * ms},
		{3 * time.Second, 500 * ms, 2 * ms}, // a queue
		{70 * time.Second, 40 * ms, 2 * ms},
		{140 * time.Second, 50 * ms, 40 * ms}, // another route
		{141 * time.Second, ms / 10, 0},
	} {
		if got := m.addTrip(step.at-step.took, step.at); got != step.want {
			t.Errorf("at %v: %v, want %v", step.at, got, step.want)
		}
	}
	if m = newTripMeter("127.0.0.1:9400"); m.addTrip(0, 2*ms) != 0 {
		t.Error("a busy processor makes loopback far")
	}
}
