package buf

import (
	"math/bits"
	"sync"
)

const (
	minBits = 9  // 512 bytes
	maxBits = 22 // 4 MiB; larger buffers are not kept
	tagBits = 15 // from 32 KiB on, buffers have room for the tags of blocks
)

// Pool keeps returned buffers for reuse, up to a limit in bytes. Pool is safe for concurrent use.
type Pool struct {
	limit int64

	mu   sync.Mutex
	held int64                 // guarded by mu
	free [maxBits + 1][][]byte // by class, guarded by mu
}

// New returns a pool that holds at most limit bytes of unused buffers.
func New(limit int64) *Pool { return &Pool{limit: limit} }

// sizeClass returns the smallest class with room for n bytes, and its size. Sizes are powers of
// two; from 32 KiB on there is 1/1024 more, so that sealed blocks do not need twice the
// memory of their plaintext.
func sizeClass(n int) (k, size int) {
	k = max(minBits, bits.Len(uint(max(n, 1)-1)))
	if k > tagBits && n <= classSize(k-1) {
		k--
	}
	return k, classSize(k)
}

func classSize(k int) int {
	if k < tagBits {
		return 1 << k
	}
	return 1<<k + 1<<(k-10)
}

// Get returns a buffer of length n with arbitrary content. Its capacity is the memory that it uses.
func (p *Pool) Get(n int) []byte {
	k, size := sizeClass(n)
	if k > maxBits {
		return make([]byte, n)
	}
	if b := p.take(k); b != nil {
		return b[:n]
	}
	return make([]byte, n, size)
}

func (p *Pool) take(k int) []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	f := p.free[k]
	if len(f) == 0 {
		return nil
	}
	b := f[len(f)-1]
	f[len(f)-1] = nil
	p.free[k] = f[:len(f)-1]
	p.held -= int64(cap(b))
	return b
}

// Put returns a buffer from Get to the pool. The buffer may have any length, but must have its
// whole capacity. The caller must not use it afterwards.
func (p *Pool) Put(b []byte) {
	k, size := sizeClass(cap(b))
	if k > maxBits || size != cap(b) {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.held+int64(size) <= p.limit {
		p.held += int64(size)
		p.free[k] = append(p.free[k], b)
	}
}

// Held returns the number of bytes that the pool keeps unused.
func (p *Pool) Held() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.held
}
