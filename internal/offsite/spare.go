package offsite

import (
	"cmp"
	"context"
	"errors"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/seal"
)

// A spare is a second file with the same bytes. Its name is spareFolder and the name of the first.
// Each file with metadata has a spare, as all files of the volume depend on it.
const spareFolder = "spare/"

func withSpare(name string) []string { return []string{name, spareFolder + name} }

// tryVersions calls read for files with equal bytes, and then for their earlier versions, until one
// is right. Otherwise it returns the first refusal, or else the first damage.
func tryVersions(ctx context.Context, d Destination, names []string, read func(name, version string) error) error {
	var refusal, damage error
	found := errors.New("found")
	try := func(name, version string) error {
		switch err := read(name, version); {
		case !isWrongFile(err):
			return cmp.Or(err, found)
		case lcfs.KindOf(err) == lcfs.IO: // it may pass, so it outweighs a missing file
			damage = err
		case isDamage(err):
			damage = cmp.Or(damage, err)
		default:
			refusal = cmp.Or(refusal, err)
		}
		return nil
	}
	var err error
	for i := 0; i < len(names) && err == nil; i++ {
		err = try(names[i], "")
	}
	for i := 0; i < len(names) && err == nil; i++ {
		err = d.ListVersions(ctx, names[i], func(f File) error {
			if f.Name != names[i] {
				return nil
			}
			return try(f.Name, f.Version)
		})
	}
	if errors.Is(err, found) {
		return nil
	}
	return cmp.Or(err, refusal, damage)
}

// findSegments returns the segments of a copy; only the sealed part names them. They are the
// objects with a spare. If these are fewer than want, it also reads the beginning of each small
// object, unless isKnown accepts that. The caller must reset the table.
func (f *copyFile) findSegments(ctx context.Context, d Destination, want uint64,
	hasSpare, isKnown func(Ref) bool) (*table, error) {
	segments := new(table)
	var others table
	defer others.reset()
	err := f.eachObject(func(e entry) {
		if hasSpare(e.Ref) {
			segments.add(e.Ref, 0)
		} else if e.Length <= maxSegment && !isKnown(e.Ref) {
			others.add(e.Ref, 0)
		}
	})
	if err != nil || segments.count() >= want {
		return segments, cmp.Or(err, segments.sort())
	}
	if err = others.sort(); err != nil {
		return segments, err
	}
	err = forEach(ctx, others.all(), func(ctx context.Context, e entry) error {
		header := make([]byte, min(e.Length, lcfs.ChunkHeaderSize))
		if err := readAt(ctx, d, e.name(), "", 0, header); isDamage(err) {
			segments.add(e.Ref, 0) // it may be one, and so it is read
		} else if err != nil {
			return err
		} else if _, err := seal.ParseHeader(header); lcfs.KindOf(err) == lcfs.Corrupt {
			segments.add(e.Ref, 0)
		}
		return nil
	})
	return segments, cmp.Or(err, segments.sort())
}
