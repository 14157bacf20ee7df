package together

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"lcfs/fs"
)

const (
	// catchUp is the time after which new bytes have to follow a new rule, or use a server that is
	// back. docs/reference/semantics.md promises 8 s.
	catchUp = 12 * time.Second
	// The leader waits a second for a server's answer, and leaves the server out of a chunk
	// otherwise. So if the machine stalls for longer than stall, chunks may have too few replicas
	// until the leader closes them, after thinLife.
	stall    = 400 * time.Millisecond
	thinLife = time.Minute
)

// An excuse lets new bytes have fewer copies than they want, for a while.
type excuse struct {
	area   string // "": all; it holds in all volumes
	copies int
	until  time.Time // zero while the cause lasts
}

// excuse lets the bytes of an area have so few copies, until catchUp after the call of end.
func (r *rig) excuse(area string, copies int) (end func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := &excuse{area: area, copies: copies}
	r.excuses = append(r.excuses, e)
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		e.until = time.Now().Add(catchUp)
	}
}

// changeRules makes a change in the model, and then in the cluster. Mounts may follow a project's
// old number for a while, or else the cluster's number, which may fall meanwhile.
func (r *rig) changeRules(inModel func(*model), inCluster func()) {
	before := r.now()
	for _, area := range areas {
		defer r.excuse(area, max(before.projects[area].replicas, leastReplicas))()
	}
	r.update(inModel)
	inCluster()
}

// watchStalls notes when the machine was too busy to run the test, until ctx ends.
func (r *rig) watchStalls(ctx context.Context) {
	for ctx.Err() == nil {
		began := time.Now()
		time.Sleep(stall / 4)
		if late := time.Since(began) - stall/4; late > stall {
			r.note("the machine has stalled for %v", late.Round(time.Millisecond))
			r.recordStall()
		}
	}
}

func (r *rig) recordStall() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stalled = time.Now()
}

func (r *rig) stalledSince(t time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.stalled.After(t)
}

// promised returns the copies that the bytes of a write must have.
func (r *rig) promised(w *write) int {
	if r.stalledSince(w.began.Add(-thinLife - catchUp)) {
		return 1
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	copies := r.model.wanted(areaOf(w.path))
	for _, e := range r.excuses {
		if (e.area == "" || e.area == areaOf(w.path)) && (e.until.IsZero() || e.until.After(w.began)) {
			copies = min(copies, e.copies)
		}
	}
	return copies
}

// checkSynced counts the copies of the bytes that a program has just synced.
func (r *rig) checkSynced(w *write) error {
	chunk, copies, err := r.findThinnest(filepath.Join(w.mount, w.path), w.offset, w.length)
	if want := r.promised(w); err == nil && copies < want {
		return fmt.Errorf("synced bytes of %s in %s have %d of %d copies, although enough servers run: %+v", w.path,
			w.mount, copies, want, chunk)
	}
	return err
}

// findThinnest returns the chunk with the fewest copies in a range of a file.
func (r *rig) findThinnest(path string, offset, length int) (thinnest fs.ChunkInfo, copies int, err error) {
	for moved := true; moved; {
		info, err := r.inspect(path)
		if err != nil {
			return thinnest, 0, err
		}
		copies, moved = chunkservers, false
		complete := true
		for _, chunk := range info.Chunks {
			if slices.ContainsFunc(info.Extents, func(e fs.ExtentInfo) bool {
				return e.Chunk == chunk.ID && int(e.Offset) < offset+length && int(e.Offset)+int(e.Length) > offset
			}) {
				n, found := r.countCopies(chunk)
				if complete = complete && found; n < copies {
					thinnest, copies = chunk, n
				}
			}
		}
		if !complete { // the leader may have had a replica erased since the mount answered
			again, err := r.inspect(path)
			moved = err != nil || fmt.Sprint(again) != fmt.Sprint(info)
		}
	}
	return thinnest, copies, nil
}

func (r *rig) inspect(path string) (info fs.Info, err error) {
	r.stoppedMounts.RLock()
	defer r.stoppedMounts.RUnlock()
	out, err := r.run("info", "--json", path)
	if err == nil {
		err = json.Unmarshal(out, &info)
	}
	return info, err
}

// countCopies returns 1 + the margin of a chunk (docs/internals/CHUNKS.md). A replica counts if the
// masters know it, and its server's disk has the file. complete says that no such file is missing.
func (r *rig) countCopies(chunk fs.ChunkInfo) (copies int, complete bool) {
	shards := map[string]bool{}
	complete = true
	for _, replica := range chunk.Replicas {
		if replica.State == "copying" || replica.State == "erasing" {
			continue
		}
		file := chunk.ID + ".chunk"
		if replica.Shard != "" {
			file = chunk.ID + ".shard"
		}
		switch {
		case !r.hasFile(replica.Server, filepath.Join("chunks", chunk.ID[len(chunk.ID)-2:], file)):
			complete = false
		case replica.Shard == "":
			copies++
		default:
			shards[replica.Shard] = true
		}
	}
	data, _, _ := strings.Cut(chunk.Code, "+")
	if k, err := strconv.Atoi(data); err == nil {
		copies += max(0, len(shards)-k+1)
	}
	return copies, complete
}
