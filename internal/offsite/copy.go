package offsite

import (
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"lcfs/pkg/fields"
	"lcfs/pkg/lcfs"
)

// A copy's file has a plain part, which is a head and the sorted list of all objects with their
// times, and then a sealed part (state.go).
const (
	copiesFolder  = "copies/"
	copyMagic     = "LCFSCOPY"
	formatVersion = 1
	headSize      = 110
	timeInName    = "20060102T150405Z"

	maxCopySize = 5_000_000_000 // S3's limit for one PUT: over 100 million chunks
	maxCopies   = 200_000       // with the deleted ones
)

var copyName = regexp.MustCompile(`^copies/(\d{6,18})-(\d{8}T\d{6}Z)-[0-9a-f]{32}(?:-([0-9a-f]{16}))?$`)

// Copy describes one copy.
type Copy struct {
	Name   string // of its file
	Number uint64 // rises with each copy of a destination
	Time   time.Time
	Owner
	Incarnation   uint64    // changes whenever the masters go back to an earlier state; 0 before
	LockedUntil   time.Time // for the file and all objects; zero without object lock
	Objects       uint64
	Bytes         uint64 // of the objects
	MissingChunks uint64 // that the cluster could not read; 0 in a complete copy

	Deleted bool  // at most an earlier version has the file: it has expired, or an intruder hides it
	Err     error // why the head cannot be read; only Name, Number and Time are known then

	Kept       bool   // the destination must have the copy
	Stays      bool   // the cluster that writes here does not know the copy, so it never expires
	BadObjects uint64 // missing or damaged, as far as the last run knew

	modified                    time.Time // of the file's first version, by the destination's clock
	hasFile, hasSpare, inLedger bool
	isRemembered                bool   // masters have had the copy in Memory.Copies
	segments, accepted          uint64 // objects with a spare; bad objects that the user knows of
}

// allObjects is the BadObjects of a copy without a readable file.
const allObjects = 1 << 40

// IsLost reports whether not even an earlier version has the copy.
func (c *Copy) IsLost() bool { return c.Deleted && c.Err != nil }

// id is the beginning of the checksum. The masters know a copy by it.
func (c *Copy) id() uint64 {
	id, _ := strconv.ParseUint(strings.Split(c.Name, "-")[2][:16], 16, 64) // copyName has matched
	return id
}

func (c *Copy) encodeHead() []byte {
	b := append([]byte(copyMagic), formatVersion, byte(tree))
	b = be.AppendUint64(be.AppendUint64(b, c.Number), uint64(c.Time.Unix()))
	b = append(append(b, c.Volume[:]...), c.Cluster[:]...)
	for _, n := range []uint64{uint64(max(c.LockedUntil.Unix(), 0)), c.Objects, c.Bytes, c.MissingChunks} {
		b = be.AppendUint64(b, n)
	}
	return be.AppendUint32(b, crc32.ChecksumIEEE(b))
}

// parseHead completes a copy that has the number and the time from its name. Kinds: Corrupt,
// VersionMismatch.
func (c *Copy) parseHead(b *[headSize]byte) error {
	in := fields.Read(b[:])
	if string(in.Take(len(copyMagic))) != copyMagic || crc32.ChecksumIEEE(b[:headSize-4]) != be.Uint32(b[headSize-4:]) {
		return damageError(c.Name)
	}
	if version := in.U8(); version != formatVersion {
		return versionError(c.Name, int(version))
	}
	if in.U8() != byte(tree) || in.U64() != c.Number || int64(in.U64()) != c.Time.Unix() {
		return damageError(c.Name)
	}
	in.Fixed(c.Volume[:])
	in.Fixed(c.Cluster[:])
	const latest = 1 << 37 // JSON has no later years
	c.LockedUntil = time.Time{}
	if until := in.U64(); until != 0 {
		c.LockedUntil = time.Unix(int64(min(until, latest)), 0)
	}
	c.Objects, c.Bytes, c.MissingChunks = in.U64(), in.U64(), in.U64()
	return nil
}

func versionError(name string, version int) error {
	return lcfs.Errorf("read offsite copy", lcfs.VersionMismatch, "the file %s has format %d, this lcfs knows %d", name,
		version, formatVersion).WithRemedy("use a newer lcfs")
}

// nameFor returns the name of the copy's file, given the SHA-256 of that file.
func (c *Copy) nameFor(sum []byte) string {
	name := fmt.Sprintf("%s%06d-%s-%x", copiesFolder, c.Number, c.Time.UTC().Format(timeInName), sum[:16])
	if c.Incarnation != 0 {
		name += fmt.Sprintf("-%016x", c.Incarnation)
	}
	return name
}

// copyOfFile returns nil for a foreign file. File managers and web consoles leave some.
func copyOfFile(f File) *Copy {
	m := copyName.FindStringSubmatch(f.Name)
	if m == nil {
		return nil
	}
	at, err := time.Parse(timeInName, m[2])
	if err != nil {
		return nil
	}
	c := &Copy{Name: f.Name, Time: at.Local(), modified: f.Modified}
	c.Number, _ = strconv.ParseUint(m[1], 10, 64)      // the pattern bounds it
	c.Incarnation, _ = strconv.ParseUint(m[3], 16, 64) // 0 if it is absent
	return c
}

// listCopies reads the heads of deleted copies only for a reader. If an intruder has flooded the
// folder with locked files, a reader gets the files that were there first.
func listCopies(ctx context.Context, d Destination, forReader bool) (copies []Copy, err error) {
	found, deleted := map[string]*Copy{}, false
	add := func(f File) error {
		var isSpare bool
		f.Name, isSpare = strings.CutPrefix(f.Name, spareFolder)
		c := cmp.Or(found[f.Name], copyOfFile(f))
		if c == nil {
			return nil
		}
		found[f.Name], c.hasFile, c.hasSpare = c, c.hasFile || !deleted && !isSpare, c.hasSpare || isSpare
		if c.Deleted = !c.hasFile; f.Modified.Before(c.modified) {
			c.modified = f.Modified
		}
		if len(found) <= maxCopies {
			return nil
		}
		if !forReader {
			return lcfs.Errorf("list offsite copies", lcfs.Limit, "%s has more than %d files", copiesFolder, maxCopies).
				WithRemedy("delete those that lcfs did not write, or use a new destination")
		}
		byAge := slices.SortedFunc(maps.Values(found), func(a, b *Copy) int { return a.modified.Compare(b.modified) })
		for _, late := range byAge[maxCopies/2:] {
			delete(found, late.Name)
		}
		return nil
	}
	for _, folder := range withSpare(copiesFolder) {
		// A reader gets by with one of the folders.
		if failure := d.List(ctx, folder, add); failure != nil && (!forReader || !isDamage(failure) || err != nil) {
			return nil, failure
		} else if failure != nil {
			err = failure
		}
	}
	deleted = true
	if err := d.ListVersions(ctx, copiesFolder, add); err != nil {
		return nil, err
	}
	err = forEach(ctx, maps.Values(found), func(ctx context.Context, c *Copy) error {
		if c.Deleted && !c.hasSpare && !forReader {
			return nil
		}
		return c.readHead(ctx, d)
	})
	if err != nil {
		return nil, err
	}
	for _, c := range found {
		copies = append(copies, *c)
	}
	sortCopies(copies)
	return copies, nil
}

func sortCopies(copies []Copy) {
	slices.SortFunc(copies, func(a, b Copy) int {
		return cmp.Or(cmp.Compare(a.Number, b.Number), cmp.Compare(a.Name, b.Name))
	})
}

// readHead fills in c, or sets c.Err. It returns only the error of a failed request.
func (c *Copy) readHead(ctx context.Context, d Destination) error {
	c.Err = tryVersions(ctx, d, withSpare(c.Name), func(name, version string) error {
		var head [headSize]byte
		if err := readAt(ctx, d, name, version, 0, head[:]); err != nil {
			return err
		}
		return c.parseHead(&head)
	})
	if isWrongFile(c.Err) {
		return nil
	}
	return c.Err
}

// copyFile is the file of a copy, verified and on this machine.
type copyFile struct {
	Copy
	spool
	source string // the name of the file that was read; empty for an earlier version
}

// loadCopy fetches the file of a copy. The caller must reset it. Kinds: NotFound, Corrupt,
// VersionMismatch, and those of the destination.
func loadCopy(ctx context.Context, d Destination, c Copy) (*copyFile, error) {
	if c.Err != nil {
		return nil, c.Err
	}
	f := &copyFile{Copy: c}
	err := tryVersions(ctx, d, withSpare(c.Name), func(name, version string) error {
		if f.source = name; version != "" {
			f.source = ""
		}
		return f.download(ctx, d, name, version)
	})
	if err != nil {
		f.reset()
		return nil, err
	}
	return f, nil
}

// verifyCopyFile reads one version of a copy's file, or of its spare.
func verifyCopyFile(ctx context.Context, d Destination, c Copy, name, version string) error {
	f := &copyFile{Copy: c}
	defer f.reset()
	return f.download(ctx, d, name, version)
}

func (f *copyFile) download(ctx context.Context, d Destination, name, version string) error {
	f.reset()
	in, err := d.Get(ctx, name, version, 0, maxCopySize)
	if err != nil {
		return err
	}
	defer in.Close()
	return f.receive(io.LimitReader(in, maxCopySize))
}

func (f *copyFile) receive(in io.Reader) error {
	sum := sha256.New()
	if _, err := io.Copy(io.MultiWriter(&f.spool, sum), in); cmp.Or(err, f.finish()) != nil {
		return cmp.Or(err, f.err)
	}
	if f.size < headSize || f.nameFor(sum.Sum(nil)) != f.Name {
		return damageError(f.Name)
	}
	var head [headSize]byte
	if _, err := f.file.ReadAt(head[:], 0); err != nil {
		return f.noteError(err)
	}
	if err := f.parseHead(&head); err != nil {
		return err
	}
	if f.Objects > uint64(f.size-headSize)/entrySize {
		return damageError(f.Name)
	}
	return nil
}

func (f *copyFile) plainSize() int64 { return headSize + int64(f.Objects)*entrySize }

// eachObject calls visit for the objects of the copy. Kind Corrupt.
func (f *copyFile) eachObject(visit func(entry)) error {
	in, b := bufio.NewReader(io.NewSectionReader(f.file, headSize, f.size)), make([]byte, entrySize)
	for range f.Objects {
		if _, err := io.ReadFull(in, b); err != nil {
			return f.noteError(err)
		}
		e := parseEntry(b)
		if !e.isValid() {
			return damageError(f.Name)
		}
		visit(e)
	}
	return nil
}

// addObjectsOf adds the objects of a copy to a table, and sorts the table. It returns the copy with
// its verified head. Kinds: as for loadCopy.
func (t *table) addObjectsOf(ctx context.Context, d Destination, c Copy) (Copy, error) {
	f, err := loadCopy(ctx, d, c)
	if err != nil {
		return c, err
	}
	defer f.reset()
	return f.Copy, f.addObjectsTo(t)
}

// addObjectsTo leaves the times of the objects that the table has already.
func (f *copyFile) addObjectsTo(t *table) error {
	err := f.eachObject(func(e entry) {
		if !t.has(e.Ref) {
			t.add(e.Ref, e.value)
		}
	})
	return cmp.Or(t.sort(), err)
}

// writeCopy writes the file of a copy to out. It sets the copy's name and sums.
func writeCopy(out *spool, c *Copy, objects *table, state *stateWriter) error {
	for e := range objects.all() {
		c.Objects, c.Bytes = c.Objects+1, c.Bytes+uint64(e.size())
	}
	sum := sha256.New()
	w := io.MultiWriter(out, sum)
	w.Write(c.encodeHead()) // finish returns the error
	for e := range objects.all() {
		w.Write(e.encode())
	}
	if err := cmp.Or(state.finish(w, sum.Sum(nil)), out.finish()); err != nil {
		return err
	}
	if c.Name = c.nameFor(sum.Sum(nil)); !copyName.MatchString(c.Name) {
		return lcfs.Errorf("write offsite copy", lcfs.Limit, "a forged copy has taken the last number").
			WithRemedy("use a new destination")
	}
	if out.size > maxCopySize {
		return lcfs.Errorf("write offsite copy", lcfs.Limit, "%d objects are too many for one copy", c.Objects)
	}
	return nil
}
