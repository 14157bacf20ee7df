package offsite

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"io"
	"path"
	"slices"
	"strings"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
)

// An object is its bytes, and then the hashes of their leaves, with which a check verifies a single
// leaf.
const (
	objectsFolder = "objects/"
	tree          = merkle.BLAKE3
	hashSize      = 32
	refSize       = hashSize + 4

	// MaxObjectSize is the size of the largest object, with its hashes.
	MaxObjectSize = lcfs.MaxChunkSize + lcfs.MaxChunkSize/lcfs.LeafSize*hashSize
)

var be = binary.BigEndian

// Ref names an object: a chunk up to its committed length, or a sealed segment.
type Ref struct {
	Root   lcfs.Hash
	Length uint32
}

func (r Ref) appendTo(b []byte) []byte { return be.AppendUint32(append(b, r.Root[:]...), r.Length) }

func parseRef(b []byte) Ref { return Ref{lcfs.Hash(b), be.Uint32(b[hashSize:])} }

func (r Ref) prefix() uint64 { return be.Uint64(r.Root[:]) }

func (r Ref) isValid() bool { return r.Length > 0 && r.Length <= lcfs.MaxChunkSize }

func (r Ref) leafCount() int64 { return merkle.LeafCount(int64(r.Length)) }

// size returns the bytes of the object's file.
func (r Ref) size() int64 { return int64(r.Length) + r.leafCount()*hashSize }

func (r Ref) name() string {
	root := r.Root.String()
	return objectsFolder + root[:2] + "/" + root
}

// refOfFile reports whether a file has the name of an object. The length is 0 if no object has the
// file's size.
func refOfFile(f File) (r Ref, ok bool) {
	root, _ := hex.DecodeString(path.Base(f.Name))
	copy(r.Root[:], root)
	const withHash = lcfs.LeafSize + hashSize
	if r.Length = uint32(f.Size - (f.Size+withHash-1)/withHash*hashSize); !r.isValid() || r.size() != f.Size {
		r.Length = 0
	}
	return r, r.name() == f.Name
}

// listObjects fills a table with the objects in a folder, and their times in Unix nanoseconds.
func listObjects(ctx context.Context, d Destination, folder string, into *table, p *Progress) error {
	p.beginStep("listing the destination", 0)
	into.reset()
	err := d.List(ctx, folder+objectsFolder, func(f File) error {
		f.Name = strings.TrimPrefix(f.Name, folder)
		if r, ok := refOfFile(f); ok {
			into.add(r, uint64(f.Modified.UnixNano()))
			p.addBytes(r.Length)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return into.sort()
}

// hashContent returns the name that some bytes have as an object, and the hashes that follow them.
func hashContent(content []byte) (r Ref, hashes []byte) {
	t := merkle.NewTree(tree)
	t.Write(content)
	for _, leaf := range t.Leaves() {
		hashes = append(hashes, leaf[:]...)
	}
	return Ref{t.Root(), uint32(len(content))}, hashes
}

func damageError(name string) error {
	return lcfs.Errorf("read offsite copy", lcfs.Corrupt, "the file %s is damaged", name)
}

// isDamage reports whether an error shows a missing, wrong or unreadable file, and no refusal.
func isDamage(err error) bool {
	kind := lcfs.KindOf(err)
	return kind == lcfs.NotFound || kind == lcfs.Corrupt || kind == lcfs.IO
}

// isWrongFile reports whether another file or version may be readable after an error. An intruder
// can store a version that the bucket refuses to serve, so that holds for most errors.
func isWrongFile(err error) bool {
	kind := lcfs.KindOf(err)
	return err != nil && kind != lcfs.Unavailable && kind != lcfs.Interrupted
}

// readAt fills dst from a version of a file. Kind Corrupt if the file ends before.
func readAt(ctx context.Context, d Destination, name, version string, off int64, dst []byte) error {
	in, err := d.Get(ctx, name, version, off, int64(len(dst)))
	if err != nil {
		return err
	}
	defer in.Close()
	if _, err = io.ReadFull(in, dst); err == io.EOF || err == io.ErrUnexpectedEOF {
		return damageError(name)
	}
	return err
}

// ReadObject returns the verified bytes of an object, in buffer if they fit. Kinds: NotFound,
// Corrupt, and those of the destination.
func ReadObject(ctx context.Context, d Destination, r Ref, buffer []byte) ([]byte, error) {
	return readObject(ctx, d, []string{r.name()}, r, buffer)
}

func readObject(ctx context.Context, d Destination, names []string, r Ref, buffer []byte) ([]byte, error) {
	if !r.isValid() {
		return nil, lcfs.Errorf("read offsite copy", lcfs.Corrupt, "no object has %d bytes", r.Length)
	}
	content := slices.Grow(buffer[:0], int(r.Length))[:r.Length]
	err := readRange(ctx, d, names, 0, content, func(b []byte) error {
		if is, _ := hashContent(b); is != r {
			return lcfs.Corrupt
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return content, nil
}

// ReadRange fills dst from an object. accept verifies dst, and may change it. Kinds: as for
// ReadObject.
func ReadRange(ctx context.Context, d Destination, root lcfs.Hash, off uint32, dst []byte,
	accept func([]byte) error) error {
	return readRange(ctx, d, []string{Ref{Root: root}.name()}, off, dst, accept)
}

func readRange(ctx context.Context, d Destination, names []string, off uint32, dst []byte,
	accept func([]byte) error) error {
	return tryVersions(ctx, d, names, func(name, version string) error {
		err := readAt(ctx, d, name, version, int64(off), dst)
		if err == nil && accept(dst) != nil {
			return damageError(name)
		}
		return err
	})
}

// verifyObject reads a version of an object into a buffer of its size, and verifies every byte.
func verifyObject(ctx context.Context, d Destination, name, version string, r Ref, buffer []byte) error {
	if err := readAt(ctx, d, name, version, 0, buffer); err != nil {
		return err
	}
	if is, hashes := hashContent(buffer[:r.Length]); is != r || !bytes.Equal(hashes, buffer[r.Length:]) {
		return damageError(name)
	}
	return nil
}

// verifyLeaves verifies the hashes of a version of an object, and some of its leaves.
func verifyLeaves(ctx context.Context, d Destination, name, version string, r Ref, leaves []int64) error {
	buffer := make([]byte, lcfs.LeafSize)
	stored := buffer[:r.leafCount()*hashSize]
	if err := readAt(ctx, d, name, version, int64(r.Length), stored); err != nil {
		return err
	}
	var hashes []lcfs.Hash
	for h := range slices.Chunk(stored, hashSize) {
		hashes = append(hashes, lcfs.Hash(h))
	}
	if merkle.RootOf(tree, hashes) != r.Root {
		return damageError(name)
	}
	for _, i := range leaves {
		leaf := buffer[:min(lcfs.LeafSize, int64(r.Length)-i*lcfs.LeafSize)]
		if err := readAt(ctx, d, name, version, i*lcfs.LeafSize, leaf); err != nil {
			return err
		}
		if merkle.LeafHash(tree, leaf) != hashes[i] {
			return damageError(name)
		}
	}
	return nil
}

func sectionOf(b []byte) *io.SectionReader {
	return io.NewSectionReader(bytes.NewReader(b), 0, int64(len(b)))
}
