package filedata

import (
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// The kernel does not keep pages that a program has written in parts, so it asks for them again. A
// far mount therefore caches the small files that it has written.

// maxCachedWrite is the offset in a file up to which written bytes are cached.
const maxCachedWrite = 2 << 20

// askForExtents has the writer report the extents of a job whose bytes are worth caching.
func (d *Data) askForExtents(j *job) {
	if j.end <= maxCachedWrite && !j.Later && d.line().isFar() {
		j.Extents = make([]meta.Extent, len(j.Runs))
	}
}

// cacheCommitted copies the bytes of a committed job into the cache.
func (d *Data) cacheCommitted(j *job) {
	block, step := int(d.block), int(d.block)+lcfs.BlockOverhead
	for i, e := range j.Extents {
		e.Origin = j.FID
		for _, s := range d.cache.addQueued(nil, &e) {
			if !d.cache.takeQueued(s) {
				continue
			}
			for at := 0; at < len(s.buf); at += step {
				n := min(step, len(s.buf)-at) - lcfs.BlockOverhead
				copyFromParts(s.buf[at+8:at+8+n], j.Runs[i].Parts, (int(s.Off-e.Block)+at)/step*block)
			}
			d.cache.finishLoad(s, nil)
			d.cache.release(s)
		}
	}
}

// copyFromParts fills dst with the bytes of parts from offset off on.
func copyFromParts(dst []byte, parts [][]byte, off int) {
	for i := 0; len(dst) > 0; i++ {
		skip := min(off, len(parts[i]))
		dst, off = dst[copy(dst, parts[i][skip:]):], off-skip
	}
}
