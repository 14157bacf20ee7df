package mounts

import (
	"sync"

	"google.golang.org/protobuf/proto"

	"lcfs/pkg/wire"
)

// MaxKept bounds the bytes of each kind of message that one mount can make a master keep. At the
// limit, commands on their way through the log and answers make the mount wait; requests that wait
// for other mounts' leases and unsolicited messages end the stream. Seven programs that copied
// trees into two mounts, while the master was stopped and killed, needed 2 MiB; one message may
// have 16 MiB.
const MaxKept = 32 << 20

// sizeInMemory estimates the bytes that a message takes in memory.
func sizeInMemory(m proto.Message) int {
	const around, element = 256, 96
	g, _ := m.(*wire.Get)
	if up, ok := m.(*wire.Up); ok {
		g = up.GetGet()
	}
	// an empty element has 2 bytes on the wire
	return around + proto.Size(m) + element*(len(g.GetNames())+len(g.GetWindows())+len(g.GetWindowLists()))
}

// byteBudget is a counting semaphore for bytes. A reservation above the limit succeeds when nothing
// else is reserved.
type byteBudget struct {
	most int

	mu   sync.Mutex
	used int           // guarded by mu
	more chan struct{} // guarded by mu; closed on release; nil if no goroutine waits
}

// reserve waits until there is room for n, and takes it.
func (b *byteBudget) reserve(n int) {
	for {
		b.mu.Lock()
		if b.used == 0 || b.used+n <= b.most {
			b.used += n
			b.mu.Unlock()
			return
		}
		if b.more == nil {
			b.more = make(chan struct{})
		}
		more := b.more
		b.mu.Unlock()
		<-more
	}
}

// reserved returns the bytes that are taken.
func (b *byteBudget) reserved() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used
}

// tryReserve takes n if there is room.
func (b *byteBudget) tryReserve(n int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	fits := b.used == 0 || b.used+n <= b.most
	if fits {
		b.used += n
	}
	return fits
}

func (b *byteBudget) release(n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used -= n
	if b.more != nil {
		close(b.more)
		b.more = nil
	}
}
