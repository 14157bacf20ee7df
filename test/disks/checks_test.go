package disks

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	lcfs "lcfs/fs"
	"lcfs/internal/status"
	"lcfs/pkg/merkle"
	"lcfs/test/cluster"
)

// replicaBytes has the content of data files, by the ids of their chunks.
type replicaBytes map[string][][]byte

// collectReplicas adds the replicas on all attached drives: those of one chunk, or of all for "*".
func (r *rig) collectReplicas(into replicaBytes, chunk string) {
	for _, s := range r.servers {
		for _, d := range s.listAttached() {
			for _, path := range glob(d.Dir, "chunks/*/"+chunk+".chunk") {
				if b, err := os.ReadFile(path); err == nil { // a server may have moved or erased it
					into[chunkOf(path)] = append(into[chunkOf(path)], b)
				}
			}
		}
	}
}

// lacks reports whether no replica has the committed bytes of a chunk.
func (all replicaBytes) lacks(c lcfs.ChunkInfo) bool {
	return !slices.ContainsFunc(all[c.ID], func(b []byte) bool {
		tree := merkle.NewTree(merkle.BLAKE3)
		tree.Write(b[:min(len(b), int(c.Length))])
		root := tree.Root()
		return fmt.Sprintf("%x", root[:]) == c.Root
	})
}

// awaitKnownReplicas waits until each chunk has its replicas, and the attached drives have no other
// ones. No program may write meanwhile.
func (r *rig) awaitKnownReplicas() {
	r.Helper()
	cluster.Wait(r, "the drives to have the known replicas", func() error {
		known, err := r.listKnownReplicas()
		if err != nil {
			return err
		}
		for _, s := range r.servers {
			for _, d := range s.listAttached() {
				err = errors.Join(err, claimReplicas(d, known[s.name]))
			}
			if len(known[s.name]) > 0 {
				err = errors.Join(err, fmt.Errorf("%s lacks %v", s.name, known[s.name]))
			}
		}
		if all, failed := r.Status(); failed != nil || all.Chunks.Healthy != all.Chunks.Total {
			return errors.Join(err, failed, fmt.Errorf("the status is %+v", all))
		}
		return err
	})
}

// listKnownReplicas returns the chunks of all files, with their lengths, by the servers that have
// them. It fails unless each chunk has just its wanted replicas, and all are good.
func (r *rig) listKnownReplicas() (map[string]map[string]int64, error) {
	known := map[string]map[string]int64{}
	for _, s := range r.servers {
		known[s.name] = map[string]int64{}
	}
	return known, filepath.WalkDir(r.Mounts[0], func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		name, wanted := strings.TrimPrefix(path, r.Mounts[0]+"/"), 2
		if filepath.Dir(name) == single {
			wanted = 1
		}
		chunks, err := r.listChunks(name)
		for _, c := range chunks {
			isBad := func(p lcfs.ReplicaInfo) bool { return p.State != "good" }
			if len(c.Replicas) != wanted || slices.ContainsFunc(c.Replicas, isBad) {
				return fmt.Errorf("%s has %+v", name, c)
			}
			for _, p := range c.Replicas {
				known[p.Server][c.ID] = int64(c.Length)
			}
		}
		return err
	})
}

// claimReplicas takes the replicas of a drive out of known. It fails for any other file below
// chunks, and for a replica that takes more room than its bytes.
func claimReplicas(d *drive, known map[string]int64) (err error) {
	const slack = 64 << 10
	files := glob(d.Dir, "chunks/*/*")
	for _, path := range files {
		if stem, isLeaves := strings.CutSuffix(path, ".leaves"); isLeaves && slices.Contains(files, stem+".chunk") {
			continue
		}
		length, isKnown := known[chunkOf(path)]
		delete(known, chunkOf(path))
		if room := measureRoom(path); !isKnown || room < length || room > length+slack {
			err = errors.Join(err, fmt.Errorf("%s has %s with %d bytes, and the masters know of %d", d.name,
				filepath.Base(path), room, length))
		}
	}
	return err
}

// measureRoom returns the bytes that a file takes, with those that are reserved behind its end.
func measureRoom(path string) int64 {
	var st unix.Stat_t
	_ = unix.Stat(path, &st) // a file that is gone takes none
	return max(st.Size, st.Blocks*512)
}

// awaitQuarantineInStatus waits until the status has the bytes in a server's quarantine, and
// returns them.
func (r *rig) awaitQuarantineInStatus(s *server) uint64 {
	r.Helper()
	return r.awaitServer(s, "the quarantine", func(c status.Chunkserver) bool {
		var bytes int64
		for _, d := range s.listAttached() {
			for _, path := range glob(d.Dir, "quarantine/*") {
				bytes += measureRoom(path)
			}
		}
		return c.Quarantined == uint64(bytes)
	}).Quarantined
}

// accountedFor matches the notes of a server, and the files that other checks cover.
var accountedFor = regexp.MustCompile(
	`^(VERSION|id|lock|fence|position|identity\.pem|masters|mounts|mount-roots|damage|pulse|disk-id|` +
		`index/..|chunks/../[^/]+|quarantine/[^/]+)$`)

// awaitNoOtherFiles waits until a drive has only files that are accounted for. The servers empty
// their trash after a minute, for which only a soak waits.
func (r *rig) awaitNoOtherFiles(d *drive) {
	r.Helper()
	cluster.Wait(r, "other files to leave "+d.name, func() error {
		return fs.WalkDir(os.DirFS(d.Dir), ".", func(path string, e fs.DirEntry, err error) error {
			mayStay := accountedFor.MatchString(path) || (filepath.Dir(path) == "trash" && !isSoak())
			if err != nil || e.IsDir() || mayStay {
				return err
			}
			return fmt.Errorf("it has %s", path)
		})
	})
}
