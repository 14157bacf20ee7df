package offsite

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sync/atomic"

	"lcfs/pkg/lcfs"
)

const (
	checkSample = 688 // leaves; they find damage in 1 % of all leaves with a certainty of 99.9 %
	runSample   = 64  // leaves; many runs add up
	maxExamples = 10
)

// Report is the result of Check.
type Report struct {
	Copies        []CopyReport
	Objects       uint64 // that these copies name
	ReadBytes     uint64
	BadObjects    uint64   // missing or damaged
	HiddenObjects uint64   // files of which only an earlier version is right, until it expires
	Examples      []string // names of bad or hidden objects
}

// CopyReport is a checked copy. Err is set if its file is damaged.
type CopyReport struct {
	Copy
	BadObjects uint64
}

// IsIntact reports whether the check has found every file as it was written.
func (r *Report) IsIntact() bool {
	return r.BadObjects+r.HiddenObjects == 0 &&
		!slices.ContainsFunc(r.Copies, func(c CopyReport) bool { return c.Err != nil })
}

// verifier reads objects back.
type verifier struct {
	from     Destination
	buffers  buffers
	progress *Progress
	sample   map[Ref][]int64 // numbers of leaves
	read     atomic.Uint64   // bytes
}

// drawSample cuts the leaves of all objects into n equal parts, and draws one leaf from each.
func (v *verifier) drawSample(objects *table, n int64) {
	var total, first int64
	for e := range objects.all() {
		total += e.leafCount()
	}
	var drawn []int64
	for i := range n {
		if from, to := total*i/n, total*(i+1)/n; from < to {
			drawn = append(drawn, from+rand.N(to-from))
		}
	}
	v.sample = map[Ref][]int64{}
	for e := range objects.all() {
		for ; len(drawn) > 0 && drawn[0] < first+e.leafCount(); drawn = drawn[1:] {
			v.sample[e.Ref] = append(v.sample[e.Ref], drawn[0]-first)
		}
		first += e.leafCount()
	}
}

// verify reads a version of an object: whole, or its hashes and its leaves in the sample.
func (v *verifier) verify(ctx context.Context, r Ref, version string, whole bool) error {
	if leaves := v.sample[r]; !whole && r.leafCount() > 2*int64(len(leaves)) {
		v.countBytes(int64(len(leaves))*lcfs.LeafSize + r.leafCount()*hashSize)
		return verifyLeaves(ctx, v.from, r, version, leaves)
	}
	buffer, release := v.buffers.take(r)
	defer release()
	defer v.countBytes(int64(r.Length))
	return verifyObject(ctx, v.from, r, version, buffer)
}

func (v *verifier) countBytes(n int64) {
	v.read.Add(uint64(n))
	v.progress.addBytes(uint32(n))
}

// checker is one call of Check.
type checker struct {
	verifier
	Report
	named, listed, bad, hidden table
	hasHiddenCopy              bool
}

// Check compares the listing of a destination with the lists of its copies, and reads a sample of
// the objects, or all. It may run beside a run. Kinds: as for ListCopies.
func Check(ctx context.Context, d Destination, all bool, p *Progress) (Report, error) {
	c := &checker{verifier: verifier{from: d, buffers: newBuffers(), progress: p}}
	for _, t := range []*table{&c.named, &c.listed, &c.bad, &c.hidden} {
		defer t.reset()
	}
	p.beginStep("reading the lists of the copies", 0)
	copies, err := listUnexpiredCopies(ctx, d)
	for i := 0; i < len(copies) && err == nil; i++ {
		err = c.addCopy(ctx, copies[i])
	}
	if err == nil {
		err = c.verifyObjects(ctx, all)
	}
	if err == nil && (c.bad.count()+c.hidden.count() > 0 || c.hasHiddenCopy || !c.IsIntact()) {
		err = c.countDamage(ctx)
	}
	c.Objects, c.ReadBytes = c.named.count(), c.read.Load()
	return c.Report, err
}

// listUnexpiredCopies includes the deleted copies that are newer than all others: no run deletes
// the newest copy.
func listUnexpiredCopies(ctx context.Context, d Destination) ([]Copy, error) {
	copies, err := ListCopies(ctx, d)
	newest := newestPresentCopy(copies).Number
	return slices.DeleteFunc(copies, func(c Copy) bool { return c.Deleted && c.Number < newest }), err
}

// newestPresentCopy returns the zero Copy if there is none.
func newestPresentCopy(copies []Copy) Copy {
	for _, c := range slices.Backward(copies) {
		if !c.Deleted {
			return c
		}
	}
	return Copy{}
}

func (c *checker) addCopy(ctx context.Context, k Copy) error {
	k, hidden, err := c.named.addObjectsOf(ctx, c.from, k)
	if k.Err = err; err != nil && !isDamage(err) && lcfs.KindOf(err) != lcfs.VersionMismatch {
		return err
	}
	c.hasHiddenCopy = c.hasHiddenCopy || hidden
	c.Copies = append(c.Copies, CopyReport{Copy: k})
	return nil
}

func (c *checker) verifyObjects(ctx context.Context, all bool) error {
	if err := listObjects(ctx, c.from, &c.listed, c.progress); err != nil {
		return err
	}
	if c.progress.beginStep("reading all objects", c.named.bytes); !all {
		c.progress.beginStep("reading a sample", 0)
		c.drawSample(&c.named, checkSample)
	}
	err := forEach(ctx, c.named.all(), func(ctx context.Context, e entry) error {
		listed, last := c.listed.has(e.Ref), ""
		if listed && !all && c.sample[e.Ref] == nil {
			return nil
		}
		err := tryVersions(ctx, c.from, e.name(), func(version string) error {
			if last = version; !listed && version == "" {
				return lcfs.NotFound
			}
			return c.verify(ctx, e.Ref, version, all)
		})
		switch {
		case isDamage(err) || lcfs.KindOf(err) == lcfs.IO:
			c.bad.add(e.Ref, 0)
		case err != nil:
			return err
		case last != "":
			c.hidden.add(e.Ref, 0)
		}
		return nil
	})
	return cmp.Or(err, c.bad.sort(), c.hidden.sort())
}

// countDamage finds the copies that name the bad and hidden objects. It drops the copies that have
// expired during the check, because a run may have freed their objects.
func (c *checker) countDamage(ctx context.Context) error {
	copies, err := listUnexpiredCopies(ctx, c.from)
	if err != nil {
		return err
	}
	remains := namesOf(copies)
	c.Copies = slices.DeleteFunc(c.Copies, func(k CopyReport) bool { return !remains[k.Name] })
	var needed table
	defer needed.reset()
	for i := range c.Copies {
		if err := c.countDamageOf(ctx, &c.Copies[i], &needed); err != nil {
			return err
		}
	}
	err = needed.sort()
	for e := range needed.all() {
		if c.bad.has(e.Ref) {
			c.BadObjects++
		} else {
			c.HiddenObjects++
		}
		if len(c.Examples) < maxExamples {
			c.Examples = append(c.Examples, e.name())
		}
	}
	return err
}

func (c *checker) countDamageOf(ctx context.Context, k *CopyReport, needed *table) error {
	if k.Err != nil {
		return nil
	}
	f, err := loadCopy(ctx, c.from, k.Copy)
	if err != nil {
		return err
	}
	defer f.reset()
	if f.hidden {
		c.HiddenObjects++
	}
	return f.eachObject(func(e entry) {
		if c.bad.has(e.Ref) {
			k.BadObjects++
		} else if !c.hidden.has(e.Ref) {
			return
		}
		needed.add(e.Ref, 0)
	})
}

func namesOf(copies []Copy) map[string]bool {
	names := map[string]bool{}
	for _, c := range copies {
		names[c.Name] = true
	}
	return names
}
