package store

import "testing"

// TestPosition: a restarted server still knows how far the masters had come when it last wrote.
func TestPosition(t *testing.T) {
	t.Parallel()
	h := newStore(t)
	if b := h.Position.Get(); len(b) > 0 {
		t.Errorf("a new disk has %q", b)
	}
	for _, text := range []string{"first", "second"} {
		h.Position.Set([]byte(text))
		h.Position.save(h.Store)
		h.Position.Set([]byte("not written"))
		h.restart()
		if b := h.Position.Get(); string(b) != text {
			t.Errorf("after a restart %q, want %q", b, text)
		}
	}
}

// TestPositionBeforeShard: a server that has a shard knows of the command that placed it.
func TestPositionBeforeShard(t *testing.T) {
	t.Parallel()
	h := newStore(t)
	h.Position.Set([]byte("placed"))
	sample.putReplica(h, 1, 6)
	h.restart()
	if b := h.Position.Get(); string(b) != "placed" {
		t.Errorf("after a restart %q", b)
	}
}
