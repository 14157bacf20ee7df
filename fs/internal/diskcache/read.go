package diskcache

import (
	"context"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

// Read is a read of whole blocks of one chunk.
type Read struct {
	Name Name
	Off  uint32
	Dst  []byte
	// Accept verifies Dst, and may change it in place.
	Accept func([]byte) error
	// Fetch reads from the servers, as chunkio.Servers.Read does.
	Fetch func(off uint32, dst []byte, accept func([]byte) error) error
	// Upkeep says that no program wants the bytes, so they are not stored.
	Upkeep bool
}

// Read fills r.Dst from the disk, or else from the servers. All its errors are those of r.Fetch.
func (c *Cache) Read(ctx context.Context, r Read) error {
	from, end := c.loadInTime(ctx, &r)
	var sealed []byte
	began := time.Now()
	fetched, err := r.complete(from, end, func(p []byte) {
		if sealed == nil && !r.Upkeep {
			sealed = c.reserveBuffer(len(p))
		}
		copy(sealed, p)
	})
	if err != nil {
		c.releaseBuffer(sealed)
		return err
	}
	c.pace.noteFetch(c.cfg.Line(), fetched, time.Since(began))
	c.hit.Add(int64(len(r.Dst) - fetched))
	c.missed.Add(int64(fetched))
	if sealed != nil {
		c.enqueue(request{opWrite, r.Name, r.Off}, sealed)
	}
	return nil
}

// loadInTime fills r.Dst from the disk, unless the network would be faster. It returns the part of
// r.Dst that is still missing.
func (c *Cache) loadInTime(ctx context.Context, r *Read) (from, end int) {
	n := len(r.Dst)
	worth, known := c.surveys.isWorthReading(r.Name, r.Off, n)
	if n == 0 || known && !worth || c.overdue.Load() > 0 || c.reads.isPaused() {
		return 0, n
	}
	network, ok := c.pace.beginRead(c.cfg.Line(), n)
	if !ok {
		return 0, n
	}
	started := c.started.Load()
	late, watch := wait.After(maxDelay)
	defer watch.Stop()
	var err error
	if !known {
		var pages pageSet
		if err = c.ask(ctx, late, request{Op: opSurvey, Name: r.Name}, pages[:]); err == nil {
			c.surveys.completeSurvey(r.Name, &pages)
		}
		if worth = err == nil && pages.hasBlocks(r.Off, n); pages != (pageSet{}) && !r.Upkeep {
			c.enqueue(request{Op: opTouch, Name: r.Name}, nil)
		}
	}
	if end = n; worth {
		if err = c.ask(ctx, late, request{opRead, r.Name, r.Off}, r.Dst); err == nil {
			from, end = findGaps(r.Dst)
		}
	}
	took := watch.Elapsed()
	if !started { // the helper had to start, or the disk to wake
		took = 0
	}
	c.pace.endRead(n, n-(end-from), network, took)
	if err != errSilent { // pace has booked the silence
		c.reads.noteOutcome(&c.cfg, err)
	}
	return from, end
}

// complete fetches r.Dst[from:end], or all of r.Dst if the disk's bytes do not open. It passes
// r.Dst to keep whenever new ciphertext has come, before r.Accept sees it.
func (r *Read) complete(from, end int, keep func([]byte)) (fetched int, err error) {
	accept := func(p []byte) error {
		keep(p)
		return r.Accept(p)
	}
	switch fetched = end - from; fetched {
	case len(r.Dst):
	case 0:
		if r.Accept(r.Dst) == nil {
			return 0, nil
		}
	default:
		// The check comes after Fetch, which would blame a server for the disk's bytes.
		if err := r.Fetch(r.Off+uint32(from), r.Dst[from:end], func([]byte) error { return nil }); err != nil {
			return 0, err
		}
		if accept(r.Dst) == nil {
			return fetched, nil
		}
	}
	return len(r.Dst), r.Fetch(r.Off, r.Dst, accept)
}

// Warm is like Read, but waits until the disk has the bytes, and also returns the disk's errors.
// fetched counts the bytes that came from the servers.
func (c *Cache) Warm(ctx context.Context, r Read) (fetched int, err error) {
	if err := c.askPatiently(ctx, request{opRead, r.Name, r.Off}, r.Dst); err != nil {
		return 0, err
	}
	from, end := findGaps(r.Dst)
	var sealed []byte
	if fetched, err = r.complete(from, end, func(p []byte) { sealed = append(sealed[:0], p...) }); err != nil {
		return 0, err
	}
	if fetched == 0 {
		return 0, nil
	}
	return fetched, c.changeAndWait(ctx, patience, request{opWrite, r.Name, r.Off}, sealed)
}

// Holds reports whether the disk has all pages of these ranges of a chunk.
func (c *Cache) Holds(ctx context.Context, name Name, ranges []lcfs.Range) (bool, error) {
	var pages pageSet
	if err := c.askPatiently(ctx, request{Op: opSurvey, Name: name}, pages[:]); err != nil {
		return false, err
	}
	c.surveys.completeSurvey(name, &pages)
	for _, r := range ranges {
		if _, absent := pages.countPages(uint32(r.Off), int(r.Len)); absent > 0 {
			return false, nil
		}
	}
	return true, nil
}
