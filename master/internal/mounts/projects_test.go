package mounts

import (
	"testing"

	"lcfs/pkg/wire"
)

// TestRoomOnFullDisk checks that a nearly full log takes a ReserveRoom only if it asks for nothing.
func TestRoomOnFullDisk(t *testing.T) {
	keep := &wire.Amount{Bytes: 5, Files: 5}
	for want, frees := range map[*wire.Amount]bool{keep: true, {Bytes: 6, Files: 5}: false,
		{Bytes: 5, Files: 6}: false} {
		r := &wire.ReserveRoom{Keep: keep, Need: keep, Want: want}
		p := &proposal{command: &wire.Command{Body: &wire.Command_ReserveRoom{ReserveRoom: r}}}
		if p.mayUseReserve() != frees {
			t.Errorf("%v: frees is %v", r, !frees)
		}
	}
}
