package salvage

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"lcfs/fs/internal/filedata"
	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

const (
	filling   = 32   // files at once: they share commits
	shareRows = 1000 // extents that one command shares
	copyBytes = 4 << 20
	copyTime  = 5 * time.Second // to read copyBytes

	restIsTheirs = "what was not written here is as others have it now" // a line of missing.txt
)

// fillInode gives a draft its bytes and extended attributes, or a directory its attributes.
func (k *Salvager) fillInode(ctx context.Context, r *inode) error {
	r.missing = nil
	unknown := r.Rec.IsFile() && r.Rec.Size > 0 && (!r.Listed || len(r.Unread) > 0) // as after a takeover
	if len(r.lost) > 0 || len(r.Windows) > 0 || unknown {
		old, err := k.oldExtents(ctx, r)
		if err != nil {
			return err
		}
		if err := k.restoreOldBytes(ctx, r, old); err != nil {
			return err
		}
	}
	for _, l := range r.lost {
		if l.Overtaken && !slices.Contains(r.missing, restIsTheirs) {
			r.missing = append(r.missing, restIsTheirs)
		}
		if l.Over {
			r.missing = append(r.missing,
				fmt.Sprintf("%d bytes that were written are lost, as there was no memory to keep them", l.Size))
		}
		mtime := l.Mtime
		if mtime == 0 || min(r.Rec.Ctime, r.Rec.Mtime) > mtime { // cp -p or a truncation came after the last write
			mtime = r.Rec.Mtime
		}
		if err := k.data.Restore(ctx, r.ino, r.fid, l, mtime); err != nil {
			return err
		}
	}
	if r.text != nil {
		l := &filedata.Lost{Parts: []filedata.Part{{Bytes: r.text}}, Size: int64(len(r.text))}
		return k.data.Restore(ctx, r.ino, r.fid, l, r.Rec.Mtime)
	}
	return k.setXattrs(ctx, r)
}

func (k *Salvager) setXattrs(ctx context.Context, r *inode) error {
	if len(r.Xattrs) == 0 && !r.SetXattrs && r.now.V > 0 && !r.isChangedByOthers() { // perhaps not cached
		now, err := k.readXattrs(ctx, r.now.Ino)
		if ignoreGone(err) != nil {
			return err
		}
		r.Xattrs = now
	}
	for name, value := range r.Xattrs {
		if name == "" { // the target of a symbolic link
			continue
		}
		err := k.db.ChangeAndWait(ctx, func(tx *metadata.Tx) error {
			// one by one: all together may be too much for a command
			n, err := tx.Inode(r.ino)
			if err != nil {
				return err
			}
			if _, err := tx.Xattrs(n); err != nil {
				return err
			}
			return tx.SetXattr(n, name, seal.ValueXattr, value)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// oldExtents returns the extents of the file outside the ranges of its lost bytes.
func (k *Salvager) oldExtents(ctx context.Context, r *inode) (extents []meta.Extent, err error) {
	for _, list := range r.Windows {
		extents = append(extents, list...)
	}
	if !r.Listed || len(r.Unread) > 0 {
		now, err := k.uncachedExtents(ctx, r)
		if err != nil {
			return nil, err
		}
		extents = append(extents, now...)
	}
	slices.SortFunc(extents, compareOffsets)
	for _, l := range r.lost {
		extents = withoutParts(extents, l.Parts)
	}
	return extents, nil
}

// restoreOldBytes gives an inode its old bytes. It shares extents in chunks that are still in use,
// and copies the other extents unless they are already erased. Compaction and new keys erase chunks
// of intact files, too, so the file's current extents then take their place.
func (k *Salvager) restoreOldBytes(ctx context.Context, r *inode, extents []meta.Extent) error {
	var shared []meta.Extent
	var moved, removed []lcfs.Range
	rows := map[lcfs.ChunkID]*wire.ChunkRow{}
	for _, e := range extents {
		row, known := rows[e.Chunk]
		if !known {
			var err error
			if row, err = k.db.Chunk(ctx, e.Chunk, true); err != nil && lcfs.KindOf(err) != lcfs.NotFound {
				return err
			}
			rows[e.Chunk] = row
		}
		// If a lost copy has brought the extent, the file's current bytes are not the same ones.
		mayHaveMoved := r.now.V > 0 && (e.Origin == lcfs.FID{} || !r.Copied || r.now.Mtime == r.Rec.Mtime)
		e.Origin = cmp.Or(e.Origin, r.Rec.FID)
		if row.GetState() != uint32(meta.ChunkDoomed) && k.data.EndInChunk(&e) <= row.GetLength() {
			shared = append(shared, e)
			continue
		}
		switch copied, err := k.copyExtent(ctx, r, e, row); {
		case err != nil:
			return err
		case copied:
		case mayHaveMoved:
			moved = append(moved, e.Range())
		default:
			removed = append(removed, e.Range())
		}
	}
	for _, part := range moved {
		_, now, err := ops.ReadExtents(ctx, k.db.View, r.now.Ino, part)
		if ignoreGone(err) != nil {
			return err
		}
		for _, e := range now {
			if both := e.Range().Intersect(part); both.Len > 0 {
				e.Origin = cmp.Or(e.Origin, r.Rec.FID)
				shared = append(shared, e.Slice(both))
			}
		}
	}
	slices.SortFunc(shared, compareOffsets)
	r.noteRanges("old bytes that others have removed are zeros:", removed)
	r.noteRanges("old bytes that were moved or replaced are as the file has them now:", moved)
	return k.shareExtents(ctx, r, shared)
}

func compareOffsets(a, b meta.Extent) int { return cmp.Compare(a.Off, b.Off) }

// noteRanges adds a line with the first ranges of a list to missing.txt, unless the list is empty.
func (r *inode) noteRanges(line string, list []lcfs.Range) {
	for _, part := range list[:min(len(list), 100)] {
		line += fmt.Sprintf(" %d-%d", part.Off, part.End()-1)
	}
	if len(list) > 0 {
		r.missing = append(r.missing, line)
	}
}

// copyExtent saves bytes from a chunk that is about to be erased. It returns false if they cannot
// be read. A failed write, as on a full cluster, says nothing about the bytes, and is an error.
func (k *Salvager) copyExtent(ctx context.Context, r *inode, e meta.Extent, row *wire.ChunkRow) (bool, error) {
	if len(row.GetReplicas()) == 0 {
		return false, nil
	}
	for rest := e.Range(); rest.Len > 0; {
		part := lcfs.Range{Off: rest.Off, Len: min(rest.Len, copyBytes)}
		reading, cancel := wait.WithTimeout(ctx, copyTime)
		b, err := k.data.ReadOldExtent(reading, e.Origin, e.Slice(part))
		if cancel(); ctx.Err() != nil {
			return false, lcfs.E(saving, lcfs.Interrupted, ctx.Err())
		} else if err != nil {
			return false, nil
		}
		l := &filedata.Lost{Parts: []filedata.Part{{Off: part.Off, Bytes: b}}, Size: part.Len}
		if err := k.data.Restore(ctx, r.ino, r.fid, l, r.Rec.Mtime); err != nil {
			return false, err
		}
		rest.Off, rest.Len = part.End(), rest.Len-part.Len
	}
	return true, nil
}

// uncachedExtents returns the file's current extents in the windows that package metadata had not
// cached.
func (k *Salvager) uncachedExtents(ctx context.Context, r *inode) (extents []meta.Extent, err error) {
	const gone = "only what was written is here: others have removed the file with its old bytes"
	if r.now.V == 0 {
		r.missing = append(r.missing, gone)
		return nil, nil
	}
	if r.isChangedByOthers() {
		r.missing = append(r.missing, restIsTheirs)
	}
	size := r.Rec.Size
	var parts metadata.Parts
	err = k.db.View(ctx, func(tx *metadata.Tx) error {
		n, err := tx.Inode(r.now.Ino)
		if err == nil {
			parts, err = tx.Windows(n, lcfs.Range{Len: size})
		}
		return err
	})
	guessed := false
	for j := range parts.Len() {
		part := parts.At(j)
		i := uint32(part.Off / lcfs.WindowSize)
		changed, read := r.Windows[i]
		if err != nil || (read || r.Listed) && !slices.Contains(r.Unread, i) {
			continue
		}
		var some []meta.Extent
		_, some, err = ops.ReadExtents(ctx, k.db.View, r.now.Ino, part)
		for _, e := range withoutParts(some, changed) {
			if within := e.Range().Intersect(part); within.Len > 0 { // a lost truncation may have cut it
				extents, guessed = append(extents, e.Slice(within)), guessed || read
			}
		}
	}
	if guessed {
		r.missing = append(r.missing, "old bytes may show where programs had made holes")
	}
	if err != nil && ignoreGone(err) == nil {
		r.missing = append(r.missing, gone)
	}
	return extents, ignoreGone(err)
}

// ranged is a pointer to a part of a file, or to an extent.
type ranged[T any] interface {
	*T
	Range() lcfs.Range
}

// withoutParts removes the ranges of parts from extents.
func withoutParts[T any, P ranged[T]](extents []meta.Extent, parts []T) (rest []meta.Extent) {
	for _, e := range extents {
		for len(parts) > 0 && P(&parts[0]).Range().End() <= e.Off {
			parts = parts[1:]
		}
		left := e.Range()
		for i := range parts {
			r := P(&parts[i]).Range()
			if left.Len <= 0 || r.Off >= left.End() {
				break
			}
			if r.Off > left.Off {
				rest = append(rest, e.Slice(lcfs.Range{Off: left.Off, Len: r.Off - left.Off}))
			}
			left.Off, left.Len = r.End(), left.End()-r.End()
		}
		if left.Len > 0 {
			rest = append(rest, e.Slice(left))
		}
	}
	return rest
}

// shareExtents adds extents of another file to an inode. The bytes stay in their chunks.
func (k *Salvager) shareExtents(ctx context.Context, r *inode, extents []meta.Extent) error {
	for group := range slices.Chunk(extents, shareRows) {
		err := k.db.ChangeAndWait(ctx, func(tx *metadata.Tx) error {
			n, err := tx.Inode(r.ino)
			if err != nil {
				return err
			}
			if _, err := tx.Extents(n, ops.Span(group)); err != nil {
				return err
			}
			return tx.PutExtents(n, group)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// missingText returns the content of missing.txt, which is empty if all files are complete.
func (p *plan) missingText() []byte {
	var b strings.Builder
	for _, r := range p.inodes {
		for _, m := range r.missing {
			b.WriteString(joinPaths(r.at) + ": " + m + "\n")
		}
	}
	return []byte(b.String())
}
