package fs

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/snapshotfs"
	"lcfs/pkg/client"
	"lcfs/pkg/erasure"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

// Info says where a file's bytes are.
type Info struct {
	Ino     lcfs.Ino     `json:"inode"`
	Type    string       `json:"type"`
	Size    int64        `json:"size"` // bytes
	Version uint64       `json:"version"`
	Saved   int64        `json:"saved"` // bytes by which compression has shrunk the file, in each replica
	Extents []ExtentInfo `json:"extents"`
	Chunks  []ChunkInfo  `json:"chunks"`
}

// ExtentInfo is a run of a file's bytes in one chunk.
type ExtentInfo struct {
	Offset int64  `json:"offset"`
	Length uint32 `json:"length"`
	Chunk  string `json:"chunk"`
	At     uint32 `json:"at"`             // offset in the chunk of the first block
	Slot   int    `json:"slot,omitempty"` // bytes that each block takes, if the extent is compressed
}

// ChunkInfo is a chunk with its replicas.
type ChunkInfo struct {
	ID       string        `json:"id"`
	State    string        `json:"state"`
	Length   uint32        `json:"length"`
	Root     string        `json:"root"`
	Replicas []ReplicaInfo `json:"replicas"`
	Code     string        `json:"code,omitempty"` // of its shards, such as "4+1"; "" = it has none
}

// ReplicaInfo is one chunkserver's copy of a chunk, or its shard.
type ReplicaInfo struct {
	Server string `json:"server"`
	State  string `json:"state"`
	Shard  string `json:"shard,omitempty"` // such as "data 1 of 4" or "parity 1 of 1"; "" = all bytes
}

// shardOf returns the shard that a replica is. A number outside every code stays outside.
func shardOf(r *wire.Replica) erasure.Shard { return erasure.Shard(min(r.Shard, erasure.MaxShards+1)) }

// shardName returns the name of the shard that a replica is, and "" for a whole replica.
func shardName(row *wire.ChunkRow, r *wire.Replica) string {
	if shardOf(r) == erasure.Whole {
		return ""
	}
	return row.Code.Erasure(row.Length).Name(shardOf(r))
}

// describeChunk returns a chunk's row as `lcfs info` shows it.
func describeChunk(row *wire.ChunkRow) ChunkInfo {
	c := ChunkInfo{ID: lcfs.ChunkID(row.Id).String(), State: meta.ChunkState(row.State).String(),
		Length: row.Length, Root: fmt.Sprintf("%x", row.Root)}
	if code := row.Code.Erasure(row.Length); code.Valid() {
		c.Code = code.String()
	}
	for _, r := range row.Replicas {
		c.Replicas = append(c.Replicas, ReplicaInfo{r.Server, meta.ReplicaState(r.State).String(), shardName(row, r)})
	}
	return c
}

// types maps the type bits of an inode to a name.
var types = map[uint32]string{meta.TypeFIFO: "pipe", meta.TypeChar: "character device", meta.TypeDir: "directory",
	meta.TypeBlock: "block device", meta.TypeFile: "file", meta.TypeSymlink: "symbolic link", meta.TypeSocket: "socket"}

// An inspector locates the bytes of a volume's files and verifies their replicas. Its fields are
// set once, before Open returns the Volume.
type inspector struct {
	top       lcfs.Ino // the directory at which paths begin
	ops       *ops.Volume
	db        *metadata.DB
	snapshots *snapshotfs.Snapshots
	chunks    masterChunks
	servers   *client.Data
	keys      func(domain, epoch uint32) (*seal.Keys, error) // returns the keys that seal a chunk
	params    keys.Params
}

// tree is the present volume or a snapshot of it.
type tree struct {
	lister
	rows *metadata.DB
}

type lister interface {
	finder
	GetAttr(context.Context, lcfs.Ino) (ops.Attr, error)
	List(context.Context, lcfs.Ino) ([]metadata.Entry, lcfs.Ino, error)
}

// resolvePath resolves path from the top directory, also into the snapshots of a directory. It
// does not follow symbolic links.
func (in *inspector) resolvePath(ctx context.Context, path string) (at tree, ino lcfs.Ino, err error) {
	const op = "find file"
	at, ino = tree{in.ops, in.db}, in.top
	parts := slices.DeleteFunc(strings.Split(path, "/"), func(s string) bool { return s == "" || s == "." })
	for ; len(parts) > 0 && err == nil; parts = parts[1:] {
		var a ops.Attr
		a, err = at.Lookup(ctx, ino, parts[0])
		if lcfs.KindOf(err) == lcfs.NotFound && at.rows == in.db && in.snapshots.Hidden(ctx, parts[0]) {
			open := in.Snapshot
			if len(parts) > 2 && parts[1] == snapshotfs.Backup && parts[2] == snapshotfs.Latest {
				parts = parts[1:]
			} else if len(parts) > 2 && parts[1] == snapshotfs.UTC && strings.HasPrefix(parts[2], "@GMT-") {
				open, parts = in.snapshots.FindUTC, parts[1:]
			}
			if parts = parts[1:]; len(parts) == 0 {
				return at, 0, lcfs.Errorf(op, lcfs.Invalid, "this directory holds all snapshots").
					WithRemedy("name one snapshot in it")
			}
			var s *snapshotfs.Snapshot
			if s, err = open(ctx, parts[0]); err != nil {
				break
			}
			at = tree{s, s.Metadata()}
			if a, err = s.GetAttr(ctx, ino); lcfs.KindOf(err) == lcfs.Stale {
				err = lcfs.Errorf(op, lcfs.NotFound, "the directory was made after this snapshot")
			}
		}
		ino = a.Ino
	}
	return at, ino, err
}

// finder looks up names in the present volume or in a snapshot.
type finder interface {
	Lookup(ctx context.Context, dir lcfs.Ino, name string) (ops.Attr, error)
}

func lookUpPath(ctx context.Context, in finder, ino lcfs.Ino, path string) (lcfs.Ino, error) {
	for part := range strings.SplitSeq(path, "/") {
		if part == "" || part == "." {
			continue
		}
		a, err := in.Lookup(ctx, ino, part)
		if err != nil {
			return 0, err
		}
		ino = a.Ino
	}
	return ino, nil
}

// Info flushes the file at path and returns where its bytes are. path is relative to the mount
// point.
func (in *inspector) Info(ctx context.Context, path string) (*Info, error) {
	info, rows, err := in.fileLayout(ctx, path)
	if err != nil {
		return nil, err
	}
	for _, row := range rows {
		info.Chunks = append(info.Chunks, describeChunk(row))
	}
	return info, nil
}

func (in *inspector) fileLayout(ctx context.Context, path string) (*Info, []*wire.ChunkRow, error) {
	at, ino, err := in.resolvePath(ctx, path)
	if err == nil && at.rows == in.db {
		err = persistWhatFits(ctx, in.ops, ino)
	}
	if err != nil {
		return nil, nil, err
	}
	info := &Info{Ino: ino}
	var extents []meta.Extent
	err = at.rows.View(ctx, func(tx *metadata.Tx) error {
		n, err := tx.Inode(ino)
		if err != nil {
			return err
		}
		info.Type, info.Size, info.Version = types[n.Rec.Mode&meta.TypeMask], n.Rec.Size, n.Rec.V
		if n.Rec.IsFile() {
			extents, err = tx.Extents(n, lcfs.Range{Len: n.Rec.Size})
		}
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	var rows []*wire.ChunkRow
	seen := map[lcfs.ChunkID]bool{}
	for _, e := range extents {
		info.Extents = append(info.Extents, ExtentInfo{e.Off, e.Len, e.Chunk.String(), e.Block, e.Slot()})
		info.Saved += int64(e.Len) - e.Weight()
		if seen[e.Chunk] {
			continue
		}
		seen[e.Chunk] = true
		row, err := in.db.Chunk(ctx, e.Chunk, true)
		if err != nil {
			return nil, nil, err
		}
		rows = append(rows, row)
	}
	return info, rows, nil
}

// Contents lists the chunks that hold the bytes of one file, or of all files below a directory.
type Contents struct {
	Files  int            `json:"files"`
	Chunks []lcfs.ChunkID `json:"chunks"`
	// one line for each path that cannot be read
	Faults []string `json:"faults"`
	AtOnce int      `json:"at_once"` // how many chunks to verify at once, so that all disks have work
}

// Contents flushes the mount, then lists the chunks of all files at or below path. It skips files
// that are removed during the walk.
func (in *inspector) Contents(ctx context.Context, path string) (*Contents, error) {
	c := &Contents{AtOnce: verifyPerServer * max(in.servers.Count(), 1)}
	seen := map[lcfs.ChunkID]bool{}
	return c, in.walkExtents(ctx, path, c, func(_ string, _ lcfs.FID, e meta.Extent) {
		if !seen[e.Chunk] {
			seen[e.Chunk] = true
			c.Chunks = append(c.Chunks, e.Chunk)
		}
	})
}

// persistWhatFits is like ops.Volume.Persist, but bytes that wait for room are no error: reports
// are needed most on a full cluster.
func persistWhatFits(ctx context.Context, v *ops.Volume, inos ...lcfs.Ino) error {
	if err := v.Persist(ctx, inos...); lcfs.KindOf(err) != lcfs.NoSpace {
		return err
	}
	return nil
}

// walkExtents calls do for the extents of each file at or below path, file by file. It counts the
// files and records the faults in c.
func (in *inspector) walkExtents(ctx context.Context, path string, c *Contents,
	do func(file string, fid lcfs.FID, e meta.Extent)) error {
	if err := persistWhatFits(ctx, in.ops); err != nil {
		return err
	}
	at, ino, err := in.resolvePath(ctx, path)
	if err != nil {
		return err
	}
	return at.walkExtents(ctx, ino, path, c, func(lcfs.Ino) bool { return false }, do)
}

// walkExtents begins at an inode with a path. It ends early once isOver agrees, which gets each
// inode first.
func (t *tree) walkExtents(ctx context.Context, ino lcfs.Ino, path string, c *Contents, isOver func(lcfs.Ino) bool,
	do func(file string, fid lcfs.FID, e meta.Extent)) error {
	type place struct {
		ino  lcfs.Ino
		path string
	}
	for todo := []place{{ino, path}}; len(todo) > 0 && !isOver(todo[len(todo)-1].ino); {
		p := todo[len(todo)-1]
		todo = todo[:len(todo)-1]
		a, err := t.GetAttr(ctx, p.ino)
		var list []metadata.Entry
		if err == nil && a.IsDir() {
			list, _, err = t.List(ctx, p.ino)
		} else if err == nil && a.IsFile() {
			c.Files++
			err = t.eachExtent(ctx, p.ino, func(e meta.Extent) { do(p.path, a.FID, e) })
		}
		switch kind := lcfs.KindOf(err); {
		case err != nil && (kind == lcfs.Interrupted || kind == lcfs.Unavailable || p.ino == ino):
			return err
		case kind == lcfs.AccessDenied && a.IsDir(): // a project that the snapshot lacks
		case err != nil && kind != lcfs.Stale && kind != lcfs.NotFound:
			c.Faults = append(c.Faults, p.path+": "+err.Error())
		}
		for _, e := range list {
			todo = append(todo, place{e.Ino, p.path + "/" + e.Name})
		}
	}
	return nil
}

// eachExtent calls do for the extents of a file, one window at a time. It may pass an extent more
// than once.
func (t *tree) eachExtent(ctx context.Context, ino lcfs.Ino, do func(meta.Extent)) error {
	for off, size := int64(0), int64(1); off < size; {
		var extents []meta.Extent
		next := off
		err := t.rows.View(ctx, func(tx *metadata.Tx) error {
			n, err := tx.Inode(ino)
			if err != nil {
				return err
			}
			size = n.Rec.Size
			windows, err := tx.Windows(n, lcfs.Range{Off: off, Len: size - off})
			if err != nil || windows.Len() == 0 {
				next = size
				return err
			}
			next = windows.At(0).End()
			extents, err = tx.Extents(n, windows.At(0))
			return err
		})
		if err != nil {
			return err
		}
		for _, e := range extents {
			do(e)
		}
		off = next
	}
	return nil
}
