package offsite

import (
	"cmp"
	"context"
	"math"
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
	Copies        []Copy // Err is set if no file of a copy is readable
	Objects       uint64 // that these copies name
	ReadBytes     uint64
	BadObjects    uint64   // missing or damaged files, also those with an intact spare
	HiddenObjects uint64   // files of which only an earlier version is right, until it expires
	Examples      []string // names of bad or hidden files

	Mark          Mark
	HasBadMarker  bool
	NewLosses     uint64 // bad or hidden files, without those of copies whose damage the user has accepted
	hasSeenExpiry bool
	HasRot        bool // a run finds some of them only if it reads everything
}

// IsIntact reports whether the check has found every file as it was written.
func (r *Report) IsIntact() bool {
	return r.BadObjects+r.HiddenObjects == 0 &&
		!slices.ContainsFunc(r.Copies, func(c Copy) bool { return c.Err != nil || c.BadObjects > 0 })
}

// verdict is the state of a file.
type verdict uint64

const (
	isRight verdict = iota
	isHidden
	isBad
)

func (r *Report) noteFile(name string, v verdict, isNew bool) {
	switch v {
	case isRight:
		return
	case isHidden:
		r.HiddenObjects++
	default:
		r.BadObjects++
	}
	if isNew {
		r.NewLosses++
	}
	if len(r.Examples) < maxExamples {
		r.Examples = append(r.Examples, name)
	}
}

// checkedShelf is what a check knows of the objects, or of their spares.
type checkedShelf struct {
	folder string
	named  table // with the times in the newest copy that names them
	listed table
	wrong  table // with their verdicts
}

// checker is one call of Check.
type checker struct {
	verifier
	Report
	*catalog
	all             bool
	objects, spares checkedShelf
	metadata        table              // the segments of the newest copy
	wrongFiles      map[string]verdict // of copies
	hasRot          atomic.Bool
}

// Check compares the listing of a destination with its ledger, and with the lists of its copies. It
// reads the metadata of the newest copy, the files with new times, and a sample of the objects, or
// all. It may run beside a run. Kinds: as for ListCopies.
func Check(ctx context.Context, d Destination, all bool, p *Progress) (Report, error) {
	for {
		r, err := checkOnce(ctx, d, all, p)
		if err != nil || len(r.Copies) > 0 || !r.hasSeenExpiry { // else a run has replaced all copies
			return r, err
		}
	}
}

func checkOnce(ctx context.Context, d Destination, all bool, p *Progress) (_ Report, err error) {
	c := &checker{verifier: verifier{from: d, buffers: newBuffers(), progress: p}, all: all,
		wrongFiles: map[string]verdict{}}
	c.spares.folder = spareFolder
	shelves := []*checkedShelf{&c.objects, &c.spares}
	defer c.metadata.reset()
	var markerErr error
	if c.catalog, markerErr, err = readCatalogAsReader(ctx, d); err == nil && !isDamage(markerErr) {
		err = cmp.Or(markerErr, c.refusal)
	}
	if err == nil {
		c.Mark = c.mark()
	}
	for _, s := range shelves {
		for _, t := range []*table{&s.named, &s.listed, &s.wrong} {
			defer t.reset()
		}
		if err == nil {
			err = listObjects(ctx, d, s.folder, &s.listed, p)
		}
	}
	if err == nil {
		err = c.addCopies(ctx)
	}
	for _, s := range shelves {
		if err == nil {
			err = c.verifyShelf(ctx, s)
		}
	}
	if err == nil && (c.objects.wrong.count()+c.spares.wrong.count() > 0 || len(c.wrongFiles)+len(c.badLedgers) > 0 ||
		markerErr != nil || !c.IsIntact()) {
		err = c.countDamage(ctx)
	}
	c.Objects, c.ReadBytes = c.objects.named.count(), c.read.Load()
	return c.Report, err
}

// judgeFile reads a file, and its earlier versions if need be. A refusal is an error.
func (c *checker) judgeFile(ctx context.Context, name string, read func(name, version string) error) (verdict, error) {
	v := isRight
	err := tryVersions(ctx, c.from, []string{name}, func(name, version string) error {
		if version != "" {
			v = isHidden
		}
		return read(name, version)
	})
	if isDamage(err) {
		return isBad, nil
	}
	return v, err
}

func (c *checker) addCopies(ctx context.Context) error {
	c.progress.beginStep("reading the lists of the copies", 0)
	for _, k := range slices.Backward(c.copies) {
		if !k.Kept {
			continue
		}
		k.BadObjects = 0
		f, err := loadCopy(ctx, c.from, k)
		if err == nil {
			k, err = f.Copy, c.addCopy(ctx, f)
			f.reset()
		}
		if k.Err = err; err != nil && !isDamage(err) && lcfs.KindOf(err) != lcfs.VersionMismatch {
			return err
		}
		c.Copies = append(c.Copies, k)
	}
	slices.Reverse(c.Copies)
	if !c.all {
		c.drawSample(&c.objects.named, checkSample)
	}
	return nil
}

// addCopy verifies both files of a copy, and notes its objects and spares.
func (c *checker) addCopy(ctx context.Context, f *copyFile) error {
	for i, name := range withSpare(f.Name) {
		if name == f.source || i > 0 && !f.hasSpare && !f.inLedger {
			continue
		}
		v, err := c.judgeFile(ctx, name, func(name, version string) error {
			return verifyCopyFile(ctx, c.from, f.Copy, name, version)
		})
		if err != nil {
			return err
		}
		if v != isRight {
			c.wrongFiles[name] = v
		}
	}
	isNewest, want := c.objects.named.count() == 0, f.segments
	if isNewest && !f.inLedger && !f.hasSpare {
		want = math.MaxUint64
	}
	segments, err := f.findSegments(ctx, c.from, want, func(o Ref) bool {
		return c.spares.listed.hasRoot(o) || c.spares.named.has(o)
	}, c.objects.named.has)
	defer segments.reset()
	for e := range segments.all() {
		if isNewest {
			c.metadata.add(e.Ref, 0)
		}
		if !c.spares.named.has(e.Ref) && (c.spares.listed.hasRoot(e.Ref) || f.inLedger && c.objects.listed.has(e.Ref)) {
			c.spares.named.add(e.Ref, 0)
		}
	}
	return cmp.Or(err, c.metadata.sort(), c.spares.named.sort(), f.addObjectsTo(&c.objects.named))
}

func (c *checker) verifyShelf(ctx context.Context, s *checkedShelf) error {
	switch {
	case s == &c.spares:
		c.progress.beginStep("reading the spare metadata", 0)
	case c.all:
		c.progress.beginStep("reading all objects", s.named.bytes)
	default:
		c.progress.beginStep("reading the metadata and a sample", 0)
	}
	err := forEach(ctx, s.named.all(), func(ctx context.Context, e entry) error {
		now, listed := s.listed.find(e.Ref)
		unchanged := now == e || s == &c.spares && now.value <= c.ledger.SpareTime
		whole := c.all || c.metadata.has(e.Ref) || listed && (!unchanged || c.ledger.isRotten(now))
		if listed && !whole && (s == &c.spares || c.sample[e.Ref] == nil) {
			return nil
		}
		v, err := c.judgeFile(ctx, s.folder+e.name(), func(name, version string) error {
			if !listed && version == "" {
				return lcfs.NotFound
			}
			return c.verify(ctx, name, version, e.Ref, whole)
		})
		if err == nil && v != isRight {
			s.wrong.add(e.Ref, uint64(v))
			c.hasRot.CompareAndSwap(false, listed)
		}
		return err
	})
	return cmp.Or(err, s.wrong.sort())
}

// countDamage finds the copies that name the wrong files. It drops the copies that have expired
// during the check, because a run may have freed their objects.
func (c *checker) countDamage(ctx context.Context) error {
	now, markerErr, err := readCatalogAsReader(ctx, c.from)
	if err != nil {
		return err
	}
	remains := namesOf(slices.DeleteFunc(now.copies, func(k Copy) bool { return !k.Kept }))
	c.Copies = slices.DeleteFunc(c.Copies, func(k Copy) bool { return !remains[k.Name] })
	c.hasSeenExpiry = len(c.Copies) == 0 && len(remains) > 0
	var needed, news table // the wrong objects of all copies, and of those with new damage
	defer needed.reset()
	defer news.reset()
	for i := range c.Copies {
		if err := c.countDamageOf(ctx, &c.Copies[i], &needed, &news); err != nil {
			return err
		}
	}
	err = cmp.Or(needed.sort(), news.sort())
	for e := range needed.all() {
		for _, s := range []*checkedShelf{&c.objects, &c.spares} {
			found, _ := s.wrong.find(e.Ref)
			c.noteFile(s.folder+e.name(), verdict(found.value), news.has(e.Ref) || !c.isLost(e.Ref))
		}
	}
	for _, name := range now.badLedgers {
		if slices.Contains(c.badLedgers, name) {
			c.noteFile(name, isBad, true)
		}
	}
	if c.HasBadMarker = isDamage(markerErr); c.HasBadMarker {
		c.noteFile(markerName, isBad, true)
	}
	c.HasRot = c.hasRot.Load() && c.NewLosses > 0
	return err
}

// isLost reports whether no present file has an object.
func (c *checker) isLost(o Ref) bool {
	return c.objects.wrong.has(o) && (!c.spares.named.has(o) || c.spares.wrong.has(o))
}

func (c *checker) countDamageOf(ctx context.Context, k *Copy, needed, news *table) error {
	if k.Err != nil {
		if isDamage(k.Err) {
			c.NewLosses++
		}
		return nil
	}
	f, err := loadCopy(ctx, c.from, *k)
	if err != nil {
		return err
	}
	defer f.reset()
	for _, name := range withSpare(k.Name) {
		c.noteFile(name, c.wrongFiles[name], true)
	}
	if k.hasSpare && c.wrongFiles[spareFolder+k.Name] != isRight {
		c.hasRot.Store(true)
	}
	var lost, bad uint64
	err = f.eachObject(func(e entry) {
		object, isWrong := c.objects.wrong.find(e.Ref)
		spare, hasWrongSpare := c.spares.wrong.find(e.Ref)
		if isWrong || hasWrongSpare {
			needed.add(e.Ref, 0)
		}
		if c.isLost(e.Ref) {
			if lost++; verdict(object.value) == isBad && verdict(spare.value) != isHidden {
				bad++
			}
		}
	})
	if k.BadObjects = bad; err != nil || lost <= k.accepted {
		return err
	}
	return f.eachObject(func(e entry) {
		if c.isLost(e.Ref) {
			news.add(e.Ref, 0)
		}
	})
}

func namesOf(copies []Copy) map[string]bool {
	names := map[string]bool{}
	for _, c := range copies {
		names[c.Name] = true
	}
	return names
}
