package fs

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"lcfs/fs/internal/diskcache"
	"lcfs/pkg/client"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness/memnet"
)

// flushCache waits for the stores of v, and returns the files of its cache.
func flushCache(t *testing.T, v *Volume) []string {
	must(t, v.cache.current.Load().Touch(bg, diskcache.Name{}))
	files, err := filepath.Glob(v.cfg.Cache.Dir + "/*/*.sealed")
	must(t, err)
	return files
}

// TestDiskCache fills the cache by writing, by reading and by Warm.
func TestDiskCache(t *testing.T) { memnet.Run(t, testDiskCache) }

func testDiskCache(t *testing.T) {
	const secret = "a secret of the volume "
	data := t.TempDir()
	cfg := newCachedConfig(t, data)
	v, files := openVolume(t, cfg), map[string][]byte{}
	defer func() { must(t, v.Close(bg)) }()
	reopen := func() {
		must(t, v.Close(bg))
		v = openVolume(t, cfg)
	}
	readAll := func() {
		for name, want := range files {
			if got, err := v.Root(bg).ReadFile(name); err != nil || !bytes.Equal(got, want) {
				t.Fatalf("%s has %d other bytes, %v", name, len(got), err)
			}
		}
	}
	wantCached := func(after string) {
		for _, file := range flushCache(t, v) {
			if b, _ := os.ReadFile(file); bytes.Contains(b, []byte(secret)) {
				t.Errorf("after %s, the cache has plaintext", after)
			}
		}
		if r, err := v.Warm(bg, []string{""}, nil); err != nil || r.Fetched > 0 || r.Files != len(files) ||
			r.Cached != r.Bytes {
			t.Errorf("after %s: %+v, %v", after, r, err)
		}
	}
	damage := func() {
		for _, file := range flushCache(t, v) {
			must(t, os.WriteFile(file, bytes.Repeat([]byte{1}, 3<<20), 0))
		}
	}

	must(t, v.Root(bg).Mkdir("dir", 0o755))
	for i, n := range []int{1, 100, 3000, 70_000} {
		name := fmt.Sprint("dir/", i)
		files[name] = bytes.Repeat([]byte(secret), n)
		must(t, v.Root(bg).WriteFile(name, files[name], 0o644))
	}
	must(t, v.Sync(bg))
	wantCached("writing")

	damage()
	reopen()
	readAll()
	wantCached("reading")

	damage() // the memory still has the files
	if r, err := v.Warm(bg, []string{"dir"}, nil); err != nil || r.Fetched != r.Bytes {
		t.Errorf("warming a damaged cache: %+v, %v", r, err)
	}
	wantCached("warming")

	cfg.Cache.Size = 1 << 20
	reopen()
	if _, err := v.Warm(bg, []string{"dir"}, nil); lcfs.KindOf(err) != lcfs.NoSpace {
		t.Errorf("warming a small cache: %v", err)
	}
	wantDamageFound(t, v, data)
}

// wantDamageFound damages the replicas below data, of which v has good copies in its cache.
func wantDamageFound(t *testing.T, v *Volume, data string) {
	all, err := v.Contents(bg, "")
	must(t, err)
	must(t, filepath.Walk(data, func(path string, is os.FileInfo, _ error) error {
		if b, _ := os.ReadFile(path); bytes.HasPrefix(b, []byte("LCFSCHNK")) {
			clear(b[lcfs.ChunkHeaderSize:])
			return os.WriteFile(path, b, is.Mode())
		}
		return nil
	}))
	if found, err := v.Damaged(bg, "dir/3", all.Chunks); err != nil || len(found) != 1 {
		t.Errorf("the cache hides the server's damage: %q, %v", found, err)
	}
}

// newCachedConfig hides the chunkserver's local socket, so that all reads pass the cache.
func newCachedConfig(t *testing.T, data string) Config {
	cfg := clusterIn(t, data)
	must(t, Format(bg, cfg, func(*keys.Identity) error { return nil }))
	cfg.Cache, cfg.Network.Dialer = CacheConfig{Dir: t.TempDir(), Size: 1 << 30}, cfg.Network.Dial
	return cfg
}

func TestDiskCacheDefault(t *testing.T) {
	s := newCacheSwitch(&Config{Cache: CacheConfig{Dir: t.TempDir()}}, client.NewData(client.Config{}))
	defer s.close()
	for i, addr := range []string{"far.invalid:9500", "127.0.0.2:9500", "far.invalid:9500"} {
		s.noteServers(&wire.Servers{Servers: []*wire.Server{{Id: "a", Addr: addr}}})
		if on := s.current.Load() != nil; on != (i == 0) {
			t.Errorf("after list %d, the cache is on: %v", i, on)
		}
	}
}

// TestWarmAwaitsServers calls Warm before the leader has listed the chunkservers, as after a
// takeover.
func TestWarmAwaitsServers(t *testing.T) { memnet.Run(t, testWarmAwaitsServers) }

func testWarmAwaitsServers(t *testing.T) {
	cfg := newCachedConfig(t, t.TempDir())
	v := openVolume(t, cfg)
	defer func() { must(t, v.Close(bg)) }()
	must(t, v.Root(bg).WriteFile("file", []byte("text"), 0o644))
	must(t, v.Sync(bg))
	resumed := &Volume{inspector: v.inspector, ops: v.ops, db: v.db, cache: newCacheSwitch(&cfg, v.servers)}
	defer resumed.cache.close()

	brief, cancel := context.WithTimeout(bg, time.Second)
	defer cancel()
	if _, err := resumed.Warm(brief, []string{""}, nil); lcfs.KindOf(err) != lcfs.Interrupted {
		t.Errorf("without a list: %v", err)
	}
	time.AfterFunc(time.Second, func() { resumed.cache.noteServers(&wire.Servers{}) })
	if r, err := resumed.Warm(bg, []string{""}, nil); err != nil || r.Files != 1 {
		t.Errorf("with a late list: %+v, %v", r, err)
	}
}
