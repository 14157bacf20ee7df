package report

import (
	"fmt"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/replicas"
)

// addRepair fills in the progress of repair and of rebalancing.
func (r *Reporter) addRepair(s *status.Cluster, backlog *replicas.Backlog) {
	rate := r.Replicas.PerSecond()
	s.Repair = describeBacklog(backlog, rate, r.Term.Now(), s.Coding.HasShards())
	s.Repair.VerifiedBytes = r.Self.Copied.Load()
	for _, c := range r.Servers.Streams() {
		s.Repair.Running += c.Copying()
	}
	s.Repair.Queued = uint64(max(0, backlog.Chunks-int64(s.Repair.Running)))

	b := r.Replicas.Balance()
	s.Balance = status.Balance{Setting: b.Setting, Moving: b.Moving, From: append(s.Balance.From, b.From...),
		To: append(s.Balance.To, b.To...), Bytes: b.Left}
	if b.Moving > 0 {
		s.Balance.Seconds = secondsLeft(b.Left, rate)
	}
}

// describeBacklog says how much is left to repair, and how long that takes at rate bytes a second.
func describeBacklog(b *replicas.Backlog, rate uint64, now time.Time, shards bool) status.Repair {
	s := status.Repair{Chunks: b.Chunks, Bytes: b.Bytes, Rate: rate, Waits: []status.Wait{}}
	predictable := b.Chunks > 0
	for i, chunks := range b.Waits {
		why := replicas.WaitReason(i)
		if text := explainWait(why, b, now, shards); chunks > 0 && text != "" {
			s.Waits = append(s.Waits, status.Wait{Chunks: chunks, Why: text})
			predictable = predictable && (why == replicas.Risky || why == replicas.Return)
		}
	}
	if predictable {
		s.Seconds = secondsLeft(b.Bytes, rate)
	}
	return s
}

func secondsLeft(bytes int64, rate uint64) int64 {
	if rate == 0 || bytes == 0 {
		return 0
	}
	return 1 + bytes/int64(rate)
}

// explainWait says why chunks wait. It returns "" for chunks that are being copied.
func explainWait(why replicas.WaitReason, m *replicas.Backlog, now time.Time, shards bool) string {
	switch why {
	case replicas.Return:
		return fmt.Sprintf("%s may come back: %ds", m.Server, max(1, int(m.Until.Sub(now).Seconds())))
	case replicas.Risky:
		if shards {
			return "chunks with no server to spare come first"
		}
		return "chunks with only one replica come first"
	case replicas.Half:
		return "half of the chunkservers may come back"
	case replicas.Room:
		return "no disk has room"
	case replicas.Retry:
		return "the last repair failed, and is repeated later"
	case replicas.Source:
		if shards {
			return "the chunkservers that are there have too little of them"
		}
		return "no chunkserver that is there has them"
	case replicas.Compare:
		return "chunkservers are still telling what they have"
	}
	return ""
}
