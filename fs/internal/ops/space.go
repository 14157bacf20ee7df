package ops

import (
	"context"
	"sync/atomic"

	"lcfs/pkg/wire"
)

// nearFull is the free space, in bytes, below which close commits a file's data before it returns.
// The program that wrote the data then gets the error if the disks are full. nearFull is more than
// a mount can accept between two checks.
const nearFull = 1 << 30

// freeSpace tracks whether the cluster is nearly full. It polls the masters only while programs
// write, or while the cluster is nearly full.
type freeSpace struct {
	master     Master
	written    atomic.Bool // since the last check
	nearlyFull atomic.Bool
	last       atomic.Pointer[wire.StatFSReply] // nil: the masters have not answered yet
}

// check is called every second.
func (s *freeSpace) check(ctx context.Context) {
	if s.written.Swap(false) || s.nearlyFull.Load() {
		if room, err := s.ask(ctx); err == nil {
			s.nearlyFull.Store(room.Free < nearFull)
		}
	}
}

func (s *freeSpace) ask(ctx context.Context) (*wire.StatFSReply, error) {
	room, err := s.master.StatFS(ctx)
	if err == nil {
		s.last.Store(room)
	}
	return room, err
}

// StatFS returns the capacity and free space of the cluster. If the masters do not answer before
// ctx ends, it returns their last answer.
func (s *freeSpace) StatFS(ctx context.Context) (*wire.StatFSReply, error) {
	room, err := s.ask(ctx)
	if last := s.last.Load(); err != nil && last != nil {
		return last, nil
	}
	return room, err
}
