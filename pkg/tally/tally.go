package tally

import (
	"math/bits"
	"sync/atomic"
	"time"
)

// Kind is a kind of operation.
type Kind uint8

// The kinds of operation that the kernel requests. Operations that the kernel answers from its
// caches are not counted.
const (
	None   Kind = iota // not counted: no program waits, or it waits for something other than the filesystem
	Read               // of bytes that are not in the page cache
	Write              // also copies within the volume
	Sync               // fsync
	Open               // a file
	Close              // of a descriptor that may have written
	Stat               // names and attributes looked up
	List               // a directory
	Create             // a file, directory or link
	Remove             // likewise
	Rename             //
	Change             // of attributes and sizes
	Lock               // tried, taken or released; without the wait for other owners
	Kinds              // the number of kinds
)

var names = [Kinds]string{"none", "read", "write", "sync", "open", "close", "stat", "list", "create", "remove",
	"rename", "change", "lock"}

func (k Kind) String() string { return names[k] }

const (
	// Buckets is the number of latency buckets. The first counts operations below Limit(0), each
	// further one has twice the limit, and the last counts all slower operations.
	Buckets = 22
	least   = 16 * time.Microsecond
)

// Limit returns the exclusive upper bound of a bucket's latencies. The last bucket has no bound.
func Limit(bucket int) time.Duration { return least << bucket }

// Counter counts operations and bytes. The zero value is ready; safe for concurrent use.
type Counter struct {
	took                  [Kinds][Buckets]atomic.Uint64
	time                  [Kinds]atomic.Uint64
	read, written, failed atomic.Uint64
	leaseWait             atomic.Int64
}

// Add counts an operation.
func (c *Counter) Add(k Kind, took time.Duration) {
	if k == None {
		return
	}
	took = max(took, 0)
	c.took[k][min(bits.Len64(uint64(took/least)), Buckets-1)].Add(1)
	c.time[k].Add(uint64(took))
}

// Read counts bytes that programs have read.
func (c *Counter) Read(n int) { c.read.Add(uint64(n)) }

// Wrote counts bytes that programs have written.
func (c *Counter) Wrote(n int) { c.written.Add(uint64(n)) }

// Failed counts an operation whose program got an input/output error.
func (c *Counter) Failed() { c.failed.Add(1) }

// AddLeaseWait counts time that an operation has waited because of other mounts.
func (c *Counter) AddLeaseWait(d time.Duration) { c.leaseWait.Add(int64(d)) }

// Sum returns the counts so far.
func (c *Counter) Sum() *Sum {
	s := &Sum{Read: c.read.Load(), Written: c.written.Load(), Failed: c.failed.Load(),
		LeaseWait: time.Duration(c.leaseWait.Load())}
	for k := range c.took {
		s.Time[k] = time.Duration(c.time[k].Load())
		for i := range c.took[k] {
			s.Took[k][i] = c.took[k][i].Load()
		}
	}
	return s
}

// Sum holds the counts of one or more mounts.
type Sum struct {
	Read, Written uint64                 // bytes
	Failed        uint64                 // operations that ended with an input/output error
	LeaseWait     time.Duration          // the part of Time that other mounts have caused
	Time          [Kinds]time.Duration   // total latency, by kind
	Took          [Kinds][Buckets]uint64 // operations, by kind and latency bucket
}

// Add adds the counts of o.
func (s *Sum) Add(o *Sum) {
	s.Read, s.Written, s.Failed = s.Read+o.Read, s.Written+o.Written, s.Failed+o.Failed
	s.LeaseWait += o.LeaseWait
	for k := range s.Took {
		s.Time[k] += o.Time[k]
		for i := range s.Took[k] {
			s.Took[k][i] += o.Took[k][i]
		}
	}
}

// Since returns the increase since an earlier sum; nil stands for an empty sum.
func (s *Sum) Since(earlier *Sum) *Sum {
	d := *s
	if earlier == nil {
		return &d
	}
	d.Read, d.Written, d.Failed = d.Read-earlier.Read, d.Written-earlier.Written, d.Failed-earlier.Failed
	d.LeaseWait -= earlier.LeaseWait
	for k := range d.Took {
		d.Time[k] -= earlier.Time[k]
		for i := range d.Took[k] {
			d.Took[k][i] -= earlier.Took[k][i]
		}
	}
	return &d
}

// Count returns the number of operations of the given kinds, or of all kinds if none is given.
func (s *Sum) Count(kinds ...Kind) (n uint64) {
	for _, c := range s.mergeHistograms(kinds) {
		n += c
	}
	return n
}

// Quantile returns the q-quantile of the latencies of the given kinds, or of all kinds if none is
// given: 0.5 gives the median. The result is exact to a factor of two, and 0 without operations.
func (s *Sum) Quantile(q float64, kinds ...Kind) time.Duration {
	took := s.mergeHistograms(kinds)
	all := uint64(0)
	for _, n := range took {
		all += n
	}
	rank, below := q*float64(all), 0.0
	for i, n := range took {
		if n == 0 || below+float64(n) < rank {
			below += float64(n)
			continue
		}
		from := Limit(i) / 2
		if i == 0 {
			from = 0
		}
		return from + time.Duration((rank-below)/float64(n)*float64(Limit(i)-from))
	}
	return 0
}

func (s *Sum) mergeHistograms(kinds []Kind) (took [Buckets]uint64) {
	add := func(k Kind) {
		for i, n := range s.Took[k] {
			took[i] += n
		}
	}
	for _, k := range kinds {
		add(k)
	}
	if len(kinds) == 0 {
		for k := range Kinds {
			add(k)
		}
	}
	return took
}
