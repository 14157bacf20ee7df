package together

import (
	"bytes"
	"os"
	"path/filepath"
)

// warmCache uses the far mount, as only that has a disk cache.
func (r *rig) warmCache() { r.lcfs("warm", filepath.Join(r.Mounts[1], chooseOne(r, areas...))) }

func (r *rig) clearCache() { r.lcfs("cache", "clear", "--cache-dir", r.cacheDir) }

// damageCache overwrites a part of each file in the cache.
func (r *rig) damageCache() {
	files, _ := filepath.Glob(r.cacheDir + "/*/*")
	at := r.Rand.Int64N(1 << 16)
	r.note("  %d files", len(files))
	for _, file := range files {
		if f, err := os.OpenFile(file, os.O_WRONLY, 0); err == nil { // a mount may have evicted it
			_, err = f.WriteAt(bytes.Repeat([]byte{1}, 1000), at)
			f.Close()
			r.Must(err)
		}
	}
}
