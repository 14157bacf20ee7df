package filedata

import (
	"math"
	"math/bits"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/fs/internal/chunkio"
)

// doc.go has the reasons for these values, under "Slow lines".
const (
	sendTime     = 3 * time.Second      // the line sends the unsent bytes in this time,
	sendTrips    = 4                    // and in so many round trips more
	firstLimit   = 1 << 20              // bytes, while the rate is unknown
	leastLimit   = 256 << 10            // bytes, on any line
	leastLoad    = 1 << 20              // bytes in flight that show the rate, whatever the limit is
	rateMemory   = 4 * time.Second      // of sending; older commits fade from the rate
	forgetAfter  = time.Minute          // without a load, the rate is unknown again
	outageAfter  = 10                   // seconds without a commit, while the rate is unknown
	recallPart   = 4                    // during a recall, the limit is for this part of the time,
	recallTicks  = 2                    // and for so many seconds longer
	longestDelay = maxAge + time.Second // of a commit that waits for further jobs
	mostSaving   = 3                    // a job counts with at most so many times its bytes on the line
)

// sendMeter measures how fast jobs are committed, and derives the limit for unsent bytes.
type sendMeter struct {
	limit     atomic.Int64 // changes under mu
	most      int64        // the memory for dirty data
	roundTrip func() time.Duration

	mu       sync.Mutex // guards all below
	inFlight int64      // memory of the jobs
	isLoaded bool       // inFlight was large enough to show the rate, and has not been 0 since
	since    time.Time  // the last sample, or when inFlight last left 0
	gathered int64      // bytes committed since then
	urgent   int        // jobs whose commit waits for no further job
	dueAt    time.Time  // since when a commit is surely due; zero: it may wait for further jobs

	bytes, seconds float64   // fading sums of the samples; 0 bytes: the rate is unknown
	hasSample      bool      // since the last tick
	loadedAt       time.Time // the last tick with a load or a sample
	stalled        int       // ticks with unsent bytes since the last commit
	recalls        int       // that wait for a flush now
	afterRecall    int       // ticks for which the last recall still counts
}

// memoryOfJob estimates the memory that a job with size bytes of plaintext holds.
func memoryOfJob(j *chunkio.Job, size int64) int64 {
	return size + fileOverhead + minBuffer*int64(len(j.Runs))
}

// beginJob records that a job with size bytes of plaintext goes to the writer.
func (m *sendMeter) beginJob(j *chunkio.Job, size int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.inFlight == 0 {
		m.since, m.gathered, m.isLoaded, m.dueAt = time.Now(), 0, false, time.Time{}
	}
	m.inFlight += memoryOfJob(j, size)
	m.isLoaded = m.isLoaded || m.inFlight >= min(m.limit.Load()/4, leastLoad)
	if !j.Later {
		m.urgent++
	}
	m.noteDueCommit(time.Now())
}

// noteDueCommit sets dueAt if the jobs in flight begin a commit. The caller holds mu.
func (m *sendMeter) noteDueCommit(now time.Time) {
	isDue := m.urgent > 0 || m.inFlight >= m.limit.Load()/4
	if isDue && m.dueAt.IsZero() {
		m.dueAt = now
	}
}

// endJob records the outcome of a job, and reports whether the limit has risen.
func (m *sendMeter) endJob(j *chunkio.Job, size int64, err error) (hasRisen bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	memory := memoryOfJob(j, size)
	m.inFlight -= memory
	if !j.Later {
		m.urgent--
	}
	if err != nil {
		return false
	}
	m.gathered += min(memory, mostSaving*j.LineBytes())
	m.stalled = 0
	if !m.isLoaded {
		return false
	}
	m.takeSample(time.Now())
	return m.applyRate()
}

// applyRate sets the limit for a known rate, and reports whether it has risen. The caller holds mu.
func (m *sendMeter) applyRate() (hasRisen bool) {
	span := sendTime
	if m.recalls+m.afterRecall > 0 {
		span /= recallPart
	}
	inTime := m.bytes / m.seconds * (span + sendTrips*m.roundTrip()).Seconds()
	limit := max(int64(min(inTime, float64(m.most))), leastLimit)
	return m.limit.Swap(limit) < limit
}

// takeSample adds the gathered bytes and their time to the rate. A long wait fades the older
// samples in full, but counts only in part, so that the rate soon recovers from an outage. The
// caller holds mu.
func (m *sendMeter) takeSample(now time.Time) {
	took := m.estimateSendTime(now)
	kept := math.Exp(-took.Seconds() / rateMemory.Seconds())
	m.bytes = m.bytes*kept + float64(m.gathered)
	m.seconds = m.seconds*kept + min(took, 4*rateMemory).Seconds()
	m.since, m.gathered, m.hasSample = m.since.Add(took), 0, true
	m.dueAt = time.Time{}
	m.noteDueCommit(now)
}

// estimateSendTime returns how long the line has needed for the gathered bytes. Until their commit
// was due, they may have been sent, or only have waited. Within that doubt, the known rate decides.
// The caller holds mu.
func (m *sendMeter) estimateSendTime(now time.Time) time.Duration {
	most := max(now.Sub(m.since), time.Nanosecond)
	if m.bytes == 0 {
		return most
	}
	least := max(most-longestDelay, time.Nanosecond)
	if !m.dueAt.IsZero() {
		least = max(least, now.Sub(m.dueAt))
	}
	expected := min(float64(m.gathered)/m.bytes*m.seconds, most.Seconds())
	return max(time.Duration(expected*float64(time.Second)), least)
}

// tick forgets an old rate, and sets the limit while the rate is unknown. Call it every second,
// with a clock that counts the machine's sleep. It reports whether the limit has risen.
func (m *sendMeter) tick(now time.Time, hasUnsent bool) (hasRisen bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	isSending := m.isLoaded && m.inFlight > 0
	if isSending || m.hasSample {
		m.loadedAt, m.hasSample = now, false
	}
	m.afterRecall = max(m.afterRecall-1, 0)
	if m.bytes > 0 && now.Sub(m.loadedAt) < forgetAfter {
		return m.applyRate()
	}
	m.bytes, m.seconds = 0, 0
	m.stalled++
	if !hasUnsent {
		m.stalled = 0
	}
	limit := int64(firstLimit)
	if m.stalled > outageAfter {
		limit = min(2*m.limit.Load(), m.most)
	}
	return m.limit.Swap(limit) < limit
}

// countRecalls adds n to the recalls that wait.
func (m *sendMeter) countRecalls(n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.recalls, m.afterRecall = m.recalls+n, recallTicks
	if m.bytes > 0 {
		m.applyRate()
	}
}

// BeginRecall leaves most of a slow line to the bytes that are written already, because another
// mount waits for them. Call end after their flush.
func (d *Data) BeginRecall() (end func()) {
	d.meter.countRecalls(1)
	return func() { d.meter.countRecalls(-1) }
}

// UnsentLimit returns how many bytes programs may have written, and the servers not have yet,
// before writes wait.
func (d *Data) UnsentLimit() int64 { return d.meter.limit.Load() }

// pieceSize returns the size of the pieces in which sequential writes leave now. It is a power of
// two, and at least two pieces fit into the limit.
func (d *Data) pieceSize() int64 {
	return min(d.piece, 1<<(bits.Len64(uint64(d.UnsentLimit()))-2))
}

// hasMuchDirty reports whether the dirty bytes should leave before writes have to wait for them.
func (d *Data) hasMuchDirty() bool {
	return d.dirty.Load() > min(d.UnsentLimit()/2+d.waiting.Load(), d.mem.Limit()/2)
}

// allowedBytes returns the limit for the memory of written bytes. Bytes that wait for room delay no
// flush, so they come on top.
func (d *Data) allowedBytes() int64 { return d.UnsentLimit() + d.waiting.Load() }

// endJob tells the meter the outcome of a job.
func (d *Data) endJob(j *chunkio.Job, size int64, err error) {
	if d.meter.endJob(j, size, err) {
		d.mem.wakeWriters()
	}
}

// reviewLimit is called every second.
func (d *Data) reviewLimit() {
	if d.meter.tick(d.cfg.Now(), d.mem.writtenBytes() > 0) || d.waiting.Load() > 0 {
		d.mem.wakeWriters()
	}
}
