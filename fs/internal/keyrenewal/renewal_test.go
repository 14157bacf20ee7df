package keyrenewal

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// volume has an epoch for each inode, from 1 on.
type volume struct {
	mu      sync.Mutex
	epochs  []uint32
	present uint32
	fail    func(lcfs.Ino) error
}

func (v *volume) older(_ context.Context, epoch uint32, after lcfs.Ino, limit int) (*wire.OlderReply, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	r := &wire.OlderReply{}
	for i := int(after); i < len(v.epochs); i++ {
		if r.Looked == 10 || len(r.Inodes) == limit {
			r.Next = uint64(i)
			break
		}
		if r.Looked++; v.epochs[i] < epoch {
			r.Inodes = append(r.Inodes, uint64(i+1))
		}
	}
	return r, nil
}

func (v *volume) renew(_ context.Context, ino lcfs.Ino, epoch uint32) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.fail != nil {
		if err := v.fail(ino); err != nil {
			return err
		}
	}
	v.epochs[ino-1] = epoch
	return nil
}

// small does every second one.
func (v *volume) small(_ context.Context, inos []lcfs.Ino, epoch uint32) (left []lcfs.Ino, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, ino := range inos {
		if ino%2 == 0 {
			left = append(left, ino)
		} else {
			v.epochs[ino-1] = epoch
		}
	}
	return left, nil
}

func (v *volume) worker() *Worker {
	return New(Config{Older: v.older, Renew: v.renew, Small: v.small, Log: slog.New(slog.DiscardHandler),
		Epoch: func() uint32 {
			v.mu.Lock()
			defer v.mu.Unlock()
			return v.present
		}})
}

// TestRun has inodes that cannot be sealed again at first, and an epoch that rises on the way.
func TestRun(t *testing.T) {
	v := &volume{epochs: make([]uint32, 95), present: 2}
	failures := 0
	v.fail = func(ino lcfs.Ino) error {
		if ino == 50 {
			v.present = 3
		}
		if ino%30 == 0 && failures < 4 {
			failures++
			return lcfs.NoSpace
		}
		return nil
	}
	w := v.worker()
	if err := w.Run(context.Background()); err != nil {
		t.Fatal(err)
	}
	for i, e := range v.epochs {
		if e != 3 {
			t.Errorf("inode %d is of epoch %d", i+1, e)
		}
	}
	if p := w.Progress(); p.Epoch != 3 || p.Looked != 95 || p.Failed != 0 || p.Renewed < 95 {
		t.Errorf("progress %+v", p)
	}
}

// TestFailure has one inode that cannot be sealed again: Run does not end before its context, and
// says which.
func TestFailure(t *testing.T) {
	ctx, cancel := context.WithCancel(context.Background())
	v := &volume{epochs: make([]uint32, 3), present: 2}
	tries := 0
	v.fail = func(ino lcfs.Ino) error {
		if ino != 2 {
			return nil
		}
		if tries++; tries == 3 {
			cancel()
		}
		return lcfs.Corrupt
	}
	w := v.worker()
	if err := w.Run(ctx); !errors.Is(err, lcfs.Interrupted) {
		t.Errorf("run: %v", err)
	}
	var why *lcfs.Error
	if err := w.Progress().Err; !errors.As(err, &why) || why.Ino != 2 || !errors.Is(err, lcfs.Corrupt) {
		t.Errorf("the last failure is %v", err)
	}
}
