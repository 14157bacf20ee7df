package member

import (
	"github.com/hashicorp/serf/serf"

	"lcfs/pkg/lcfs"
)

var kinds = map[serf.EventType]Kind{
	serf.EventMemberJoin:   Joined,
	serf.EventMemberLeave:  Left,
	serf.EventMemberFailed: Failed,
	serf.EventMemberUpdate: Updated,
}

// forwardEvents passes events from serf, which must never wait, to the reader of Events, which may
// be slow.
func (p *Pool) forwardEvents(fromSerf <-chan serf.Event) {
	defer close(p.events)
	var q queue
	for {
		var out chan<- Event // nil while q is empty, which disables the send
		var next Event
		if len(q) > 0 {
			out, next = p.events, q[0]
		}
		select {
		case e := <-fromSerf:
			p.queueMemberEvents(&q, e)
		case out <- next:
			q = q[1:]
		case <-p.stop:
			return
		}
	}
}

func (p *Pool) queueMemberEvents(q *queue, e serf.Event) {
	me, ok := e.(serf.MemberEvent)
	if !ok || kinds[me.Type] == 0 {
		return
	}
	for _, m := range me.Members {
		if m.Name != p.name {
			q.add(Event{Kind: kinds[me.Type], ID: lcfs.ServerID(m.Name), Addr: memberAddress(m)})
		}
	}
}

// queue holds up to maxPending events in order. When it is full, all of them become one Missed.
type queue []Event

func (q *queue) add(e Event) {
	if len(*q) >= maxPending {
		*q = append((*q)[:0:0], Event{Kind: Missed})
	}
	*q = append(*q, e)
}
