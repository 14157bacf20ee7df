package sim

import (
	"os"
	"path/filepath"

	"lcfs/fs"
)

// useCaches gives the mounts of a third of the seeds one small disk cache together. The other
// seeds read every byte from the servers.
func (c *cluster) useCaches(seed uint64) {
	if seed%3 == 0 {
		c.cache = fs.CacheConfig{Dir: c.TempDir(), Size: 8 << 20}
	}
}

// damageCache changes, shortens, exchanges or deletes a file of the disk cache. Mounts may evict
// the file meanwhile.
func (s *simulation) damageCache() {
	if s.cache.Dir == "" {
		return
	}
	how, n := s.rnd.IntN(8), s.rnd.Int() // the same draws, whatever the cache holds
	files, _ := filepath.Glob(s.cache.Dir + "/*/*")
	if len(files) == 0 {
		return
	}
	switch file := files[n%len(files)]; how {
	case 0:
		_, _ = fs.ClearCache(s.cache.Dir)
	case 1:
		_ = os.Truncate(file, int64(n%100_000))
	case 2:
		_ = os.Rename(file, files[0])
	default:
		s.flipByteAt(file, func(size int64) int64 { return int64(n) % size })
	}
}
