package fs

import (
	"context"
	"slices"

	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

// Safety looks at so many names and chunks of a tree, and so answers soon.
const (
	maxSafetyNames  = 10_000
	maxSafetyChunks = 2000
)

// Safety says how many chunkservers may fail before a file, or a file below a directory, is lost.
// It rests on what the masters know; Verify reads the disks.
type Safety struct {
	Files     int   `json:"files"`
	Bytes     int64 `json:"bytes"` // without holes
	Saved     int64 `json:"saved"` // of Bytes, by compression
	Chunks    int   `json:"chunks"`
	IsPartial bool  `json:"partial"` // the tree is too large, and the figures are those of a part

	Spare  int `json:"spare"`  // the least margin of a chunk; -1: a chunk cannot be read
	Thin   int `json:"thin"`   // chunks with fewer replicas than they want and could have
	Faults int `json:"faults"` // paths that cannot be read
	Losses int `json:"losses"` // files with a lost write that no program has been told of
	// Away has the chunkservers with replicas that are dead, or suspected of that.
	Away []string `json:"away"`
	// Unsaved says that changes of this mount wait for room; they may be those of other files.
	Unsaved bool `json:"unsaved"`
}

// Safety saves the changes of the mount, and counts the live replicas of the files at or below
// path.
func (v *Volume) Safety(ctx context.Context, path string) (*Safety, error) {
	return v.measureSafety(ctx, path, maxSafetyNames)
}

// measureSafety is Safety with a limit on the names.
func (v *Volume) measureSafety(ctx context.Context, path string, maxNames int) (*Safety, error) {
	in, err := &v.inspector, v.flush(ctx, false)
	s := &Safety{Spare: lcfs.MaxReplicas, Unsaved: lcfs.KindOf(err) == lcfs.NoSpace}
	if err != nil && !s.Unsaved {
		return nil, err
	}
	at, ino, err := in.resolvePath(ctx, path)
	if err != nil {
		return nil, err
	}
	c, seen := &Contents{}, map[lcfs.ChunkID]bool{}
	var last struct {
		file string
		end  int64
	}
	names := 0
	isOver := func(next lcfs.Ino) bool {
		names++
		if at.rows == in.db && v.ops.HasUnreportedLoss(next) {
			s.Losses++
		}
		s.IsPartial = names > maxNames || len(seen) > maxSafetyChunks
		return s.IsPartial
	}
	err = at.walkExtents(ctx, ino, path, c, isOver, func(file string, _ lcfs.FID, e meta.Extent) {
		seen[e.Chunk] = true
		if file != last.file || e.Off >= last.end { // an extent may come twice
			s.Bytes, last.file, last.end = s.Bytes+int64(e.Len), file, e.Off+int64(e.Len)
			s.Saved += int64(e.Len) - e.Weight()
		}
	})
	if err != nil {
		return nil, err
	}
	s.Files, s.Faults = c.Files, len(c.Faults)
	for id := range seen {
		row, err := in.db.Chunk(ctx, id, true)
		if err == nil && row.State != uint32(meta.ChunkDoomed) {
			s.addChunk(row, in.servers.IsSound)
		} else if err != nil && lcfs.KindOf(err) != lcfs.NotFound { // else its file has changed meanwhile
			return nil, err
		}
	}
	return s, nil
}

func (s *Safety) addChunk(row *wire.ChunkRow, isSound func(lcfs.ServerID) bool) {
	var live []erasure.Shard
	for _, r := range row.Replicas {
		state := meta.ReplicaState(r.State)
		if !isSound(lcfs.ServerID(r.Server)) {
			if !slices.Contains(s.Away, r.Server) {
				s.Away = append(s.Away, r.Server)
			}
		} else if state == meta.ReplicaWriting || state == meta.ReplicaGood {
			live = append(live, shardOf(r))
		}
	}
	margin := row.Code.Erasure(row.Length).Margin(live)
	if s.Chunks, s.Spare = s.Chunks+1, min(s.Spare, margin); margin+1 < int(row.Wanted) {
		s.Thin++
	}
}
