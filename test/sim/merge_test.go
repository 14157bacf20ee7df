package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"lcfs/fs"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// merging is a cluster whose files lie in small chunks.
type merging struct {
	*simulation
	files  map[string][]byte
	reader *mount // read-only, and the first by its name
}

func newMerging(t *testing.T, c *cluster) *merging {
	s := &merging{simulation: newSimulation(c, 1, 0), files: map[string][]byte{}}
	s.reader = &mount{c: c, host: c.net.NewHost("10.0.3.1")}
	s.reader.ctx, s.reader.cancel = context.WithCancel(bg)
	cfg := c.volumeConfig(c.main, s.reader.host)
	cfg.ReadOnly = true
	var err error
	s.reader.volume, err = fs.Open(bg, cfg)
	must(t, err)
	s.reader.files = s.reader.volume.Files()
	c.mounts = append(c.mounts, s.reader)
	return s
}

// writeChunk writes files with a mount of their own, whose end closes their chunk.
func (s *merging) writeChunk(dir string, files, size int) {
	m, err := s.mountAt("10.0.3.9")
	must(s.T, err)
	if _, _, err := m.resolvePath(dir); err != nil {
		must(s.T, m.Mkdir(dir))
	}
	for range files {
		name := fmt.Sprint(dir, "/", len(s.files))
		s.files[name] = bytes.Repeat([]byte(name), size)[:size]
		f, err := m.Open(name, true)
		must(s.T, err)
		_, err = f.WriteAt(s.files[name], 0)
		must(s.T, errors.Join(err, f.Close()))
	}
	must(s.T, m.volume.Close(bg))
}

// chunksAfter returns the chunks of all files after some time.
func (s *merging) chunksAfter(d time.Duration) []lcfs.ChunkID {
	time.Sleep(d)
	c, err := s.reader.volume.Contents(bg, "")
	must(s.T, err)
	return slices.Sorted(slices.Values(c.Chunks))
}

// TestMerge has small chunks merged that hold more files than one request takes. Their bytes land
// in one chunk, although two mounts hold leases on their directories. Too few bytes stay where they
// are. LCFS_TEST_CHUNKS sets the number of tiny chunks.
func TestMerge(t *testing.T) {
	disk := newDisk(t)
	harness.RunInVirtualTime(t, func(t *testing.T) {
		s := newMerging(t, newCluster(t, disk, 1, 1, 4, 2))
		tiny := int(harness.EnvNumber(t, "LCFS_TEST_CHUNKS", 20))
		s.writeChunk("a", 1100, codingLeast*6/10/1100)
		for range tiny {
			s.writeChunk("b", 1, codingLeast*6/10/tiny)
		}
		before := s.chunksAfter(0)
		must(t, s.callAdmin(func(ctx context.Context, a wire.AdminClient) error {
			_, err := a.Set(ctx, &wire.SetRequest{Values: map[string]string{"coding": "on", "coding-after": "0"}})
			return err
		}))
		if got := s.chunksAfter(time.Minute); len(got) <= tiny || !slices.Equal(got, before) {
			t.Fatalf("with only a read-only mount, %d chunks have become %d", len(before), len(got))
		}
		var writers []*mount
		for i, dir := range []string{"a", "b"} {
			m, err := s.mountAt(fmt.Sprint("10.0.3.", i+2))
			must(t, err)
			writers = append(writers, m)
			for j := range 3 { // so that it gets the lease
				must(t, m.Mkdir(fmt.Sprint(dir, "/dir", j)))
				must(t, m.volume.Sync(bg))
			}
		}
		merged := s.chunksAfter(4 * time.Minute)
		if len(merged) != 1 {
			t.Fatalf("%d chunks have become %d, want 1", len(before), len(merged))
		}
		if !strings.Contains(s.describeLargeChunks(), "parity") {
			t.Errorf("the merged chunk is not coded:\n%s", s.describeLargeChunks())
		}
		s.writeChunk("b", 1, codingLeast/3)
		s.writeChunk("b", 1, codingLeast/3)
		if rest := s.chunksAfter(0); len(rest) != 3 || !slices.Equal(s.chunksAfter(time.Minute), rest) {
			t.Errorf("the chunks %v do not stay, though their bytes are too few for a code", rest)
		}
		for name, want := range s.files {
			if got, err := s.reader.Read(name); err != nil || !bytes.Equal(got, want) {
				t.Fatalf("%s has other bytes after the merge, %v", name, err)
			}
		}
		for _, m := range append(writers, s.reader) {
			must(t, m.volume.Close(bg))
		}
		s.stop()
	})
}

// TestMergeByRule: small chunks count together only if they have the same rule. The project asks
// for as many replicas as the setting, but its bytes stay apart from the others.
func TestMergeByRule(t *testing.T) {
	disk := newDisk(t)
	harness.RunInVirtualTime(t, func(t *testing.T) {
		s := newMerging(t, newCluster(t, disk, 1, 1, 4, 2))
		m, err := s.mountAt("10.0.3.2")
		must(t, err)
		_, err = m.volume.CreateProject(bg, lcfs.RootIno, "p", 0o777, fs.Caller{}, fs.ProjectChange{Replicas: new(2)})
		must(t, err)
		s.writeChunk("a", 1, codingLeast*6/10)
		s.writeChunk("p", 1, codingLeast*6/10)
		before := s.chunksAfter(0)
		must(t, s.callAdmin(func(ctx context.Context, a wire.AdminClient) error {
			_, err := a.Set(ctx, &wire.SetRequest{Values: map[string]string{"coding": "on", "coding-after": "0"}})
			return err
		}))
		if got := s.chunksAfter(time.Minute); !slices.Equal(got, before) {
			t.Fatalf("the chunks %v have become %v, though each rule has too few bytes for a code", before, got)
		}
		s.writeChunk("p", 1, codingLeast*6/10)
		if got := s.chunksAfter(time.Minute); len(got) != 2 || got[0] != before[0] || got[1] == before[1] {
			t.Errorf("the chunks %v and one more in the project have become %v", before, got)
		}
		must(t, errors.Join(m.volume.Close(bg), s.reader.volume.Close(bg)))
		s.stop()
	})
}
