package events

import (
	"testing"
	"time"

	"lcfs/internal/status"
)

// TestCoding tells of a conversion's start, hindrance and end once each, whoever leads, and not of
// the chunks that become due later.
func TestCoding(t *testing.T) {
	l, leader := begin()
	see := func(k status.Coding, lasts time.Duration) []string {
		s := cluster(status.Alive)
		s.Coding = k
		return append(leader.see(s, time.Hour), leader.see(s, lasts)...)
	}
	on := func(chunks, left uint64) status.Coding {
		return status.Coding{Setting: "on", Code: "2+1", Counted: true, Chunks: chunks, Bytes: chunks << 26,
			Freed: chunks << 25, Left: left << 26}
	}
	off := func(chunks uint64) status.Coding {
		return status.Coding{Setting: "off", Counted: true, Chunks: chunks, Bytes: chunks << 26, Left: chunks << 26}
	}
	held := on(1, 3)
	held.Hindrance = "it rains"

	expect(t, see(off(0), time.Hour))
	expect(t, see(on(0, 0), time.Hour))
	expect(t, see(on(0, 4), 0), "chunks become 2+1 shards: 256 MiB are due")
	expect(t, see(held, time.Second))
	expect(t, see(on(1, 3), time.Hour))
	expect(t, see(held, time.Minute), "coding is held up, as it rains")
	expect(t, see(on(1, 3), 0), "chunks become 2+1 shards: 192 MiB are due")
	leader = l.lead(leader.now)
	expect(t, see(status.Coding{Setting: "on", Code: "2+1"}, time.Hour))
	expect(t, see(on(2, 2), time.Hour))
	expect(t, see(on(4, 0), time.Minute), "all chunks that were due are coded: 256 MiB in shards, which frees 128 MiB")
	expect(t, see(on(4, 1), time.Hour))
	expect(t, see(on(5, 0), time.Hour))
	expect(t, see(off(5), 0), "320 MiB in shards become replicas again")
	leader = l.lead(leader.now)
	expect(t, see(status.Coding{Setting: "off"}, time.Hour))
	expect(t, see(off(0), 0), "all shards have become replicas again")
}
