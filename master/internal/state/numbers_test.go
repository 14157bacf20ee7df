package state

import (
	"testing"

	"lcfs/pkg/lcfs"
)

// TestNumbersEnd: numbers that would belong to another group of masters are never given.
func TestNumbersEnd(t *testing.T) {
	m, index := newFormattedMachine(t)
	defer m.Close()
	m.mu.Lock()
	m.totals.NextChunk, m.totals.NextRange = 1<<lcfs.GroupBits, 1<<lcfs.GroupBits/RangeUnit-1
	m.mu.Unlock()
	for i, c := range []struct {
		cmd  Command
		want lcfs.Kind
	}{
		{&OpenChunk{Servers: []lcfs.ServerID{"cs1"}}, lcfs.Limit},
		{&NewRange{Count: RangeUnit + 1}, lcfs.Invalid},
		{&NewRange{Count: 1}, 0},
		{&NewRange{Count: 1}, lcfs.Invalid},
	} {
		k := &SessionCommand{SID: sidOf("A"), Seq: uint64(3 + i), Acked: uint64(2 + i), Body: c.cmd}
		if r := applyTo(t, m, index+uint64(i)+1, 1, k); r.Kind != c.want {
			t.Errorf("%T: %v, want %v", c.cmd, r.Err(), c.want)
		}
	}
}
