package master

import (
	"fmt"
	"time"

	"lcfs/master/internal/replicas"
	"lcfs/pkg/lcfs"
)

// copyStatus is what repair has to do.
type copyStatus struct {
	Running       int    `json:"running"` // on all chunkservers, also of chunks that only move
	Queued        uint64 `json:"queued"`
	VerifiedBytes uint64 `json:"verified_bytes_total"`

	Chunks  int64        `json:"left_chunks"` // with too few copies, as far as there are servers for more
	Bytes   int64        `json:"left_bytes"`
	Rate    uint64       `json:"bytes_per_second"` // at which copies are made now; 0: nobody knows
	Seconds int64        `json:"seconds_left"`     // 0: nobody knows, or some chunks wait for more than their turn
	Waits   []waitStatus `json:"waits"`
}

// waitStatus says why chunks are not being copied.
type waitStatus struct {
	Chunks int64  `json:"chunks"`
	Why    string `json:"why"`
}

// balanceStatus is how far chunkservers are from being equally full.
type balanceStatus struct {
	Setting string          `json:"setting"`
	Moving  int             `json:"moving"` // chunks
	From    []lcfs.ServerID `json:"from"`
	To      []lcfs.ServerID `json:"to"`
	Bytes   int64           `json:"left_bytes"`   // about
	Seconds int64           `json:"seconds_left"` // 0: nobody knows
}

// left fills in what there is still to copy, at so many bytes a second.
func (s *copyStatus) left(m *replicas.Backlog, rate uint64, now time.Time) {
	s.Chunks, s.Bytes, s.Rate, s.Waits = m.Chunks, m.Bytes, rate, []waitStatus{}
	turn := m.Chunks
	for why, chunks := range m.Waits {
		if text := waitsFor(replicas.WaitReason(why), m, now); chunks > 0 && text != "" {
			s.Waits = append(s.Waits, waitStatus{chunks, text})
			if why := replicas.WaitReason(why); why != replicas.Risky && why != replicas.Return {
				turn = 0
			}
		}
	}
	if turn > 0 {
		s.Seconds = seconds(m.Bytes, rate)
	}
}

func seconds(bytes int64, rate uint64) int64 {
	if rate == 0 || bytes == 0 {
		return 0
	}
	return 1 + bytes/int64(rate)
}

// waitsFor says what chunks wait for, "" if they are being copied.
func waitsFor(why replicas.WaitReason, m *replicas.Backlog, now time.Time) string {
	switch why {
	case replicas.Return:
		return fmt.Sprintf("%s may come back: %d s", m.Server, max(1, int(m.Until.Sub(now).Seconds())))
	case replicas.Risky:
		return "chunks with only one copy come first"
	case replicas.Half:
		return "half of the chunkservers may come back"
	case replicas.Room:
		return "no disk has room"
	case replicas.Retry:
		return "the last copy failed, and is repeated later"
	case replicas.Source:
		return "no chunkserver that is there has them"
	case replicas.Compare:
		return "chunkservers are still telling what they have"
	}
	return ""
}

func statusOfBalance(b *replicas.Balance, rate uint64) balanceStatus {
	s := balanceStatus{Setting: b.Setting, Moving: b.Moving, From: append([]lcfs.ServerID{}, b.From...),
		To: append([]lcfs.ServerID{}, b.To...), Bytes: b.Left}
	if s.Moving > 0 {
		s.Seconds = seconds(s.Bytes, rate)
	}
	return s
}
