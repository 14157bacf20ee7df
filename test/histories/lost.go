package histories

import (
	"cmp"
	"math"
	"slices"
)

// forever is when a call ends of which nobody knows whether it took effect, and when.
const forever = math.MaxInt64

func markUncertain(ops []op) []op {
	ops = slices.Clone(ops)
	for i := range ops {
		ops[i].maybe = true
	}
	return ops
}

// possibleLossStarts returns the moments from which on a mount may have lost what its programs did:
// when they changed anything since the beginning of its last fsync before it was struck, the latest
// first. A mount loses nothing but the end of what it did, and as long as it has changed nothing,
// what it tells is true. An fsync after it came back says nothing of that.
func (h *History) possibleLossStarts() []int64 {
	ends, durable := []int64{forever}, int64(0)
	for _, e := range h.events {
		if h.lossy[e.client] && e.isSync() && (e.ended < h.struck || h.back == forever) {
			durable = max(durable, e.began)
		}
	}
	for _, e := range h.events {
		if h.lossy[e.client] && e.mayChange() && e.began > durable && e.began < h.back {
			// two at once may have taken effect in any order
			ends = append(ends, e.began, e.began+1, min(e.ended, h.back-1)+1)
		}
	}
	slices.SortFunc(ends, func(a, b int64) int { return cmp.Compare(b, a) })
	return ends
}

// mayChange reports whether the call may have done anything but look.
func (e *event) mayChange() bool {
	return slices.ContainsFunc(e.ops, func(o op) bool { return o.verb.isChange() })
}

// isSync reports whether all that the mount had done before is durable.
func (e *event) isSync() bool { return e.ended < forever && len(e.ops) == 1 && e.ops[0].synced }

// possibleReturnTimes returns the moments at which the mount may have been back: when what had
// struck it was over, or as soon as one of its programs had an answer after it was struck, the
// latest first. From then on its programs see and do what they are told again.
func (h *History) possibleReturnTimes() []int64 {
	returns := []int64{h.back}
	for _, e := range h.events {
		if h.lossy[e.client] && e.ended > h.struck && e.ended < h.back && h.back < forever {
			returns = append(returns, e.ended-1)
		}
	}
	slices.SortFunc(returns, func(a, b int64) int { return cmp.Compare(b, a) })
	return returns
}

// withoutLostCalls returns the history without the calls that were lost from end on. A call that
// was running at end may have taken effect. The results of later calls mean nothing until the mount
// was back.
func (h *History) withoutLostCalls(end, back int64) (rest []event) {
	for _, e := range h.events {
		if h.lossy[e.client] && e.ended >= end && e.ended <= back && !e.isSync() {
			if e.began >= end {
				continue
			}
			e.ended, e.ops = forever, markUncertain(e.ops)
		}
		rest = append(rest, e)
	}
	return rest
}
