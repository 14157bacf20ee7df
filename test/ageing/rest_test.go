package ageing

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"lcfs/fs"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/test/harness"
)

// TestRestWithTinyFiles: the seals take more of these chunks than the files do. No move frees them.
func TestRestWithTinyFiles(t *testing.T) {
	runOn(t, localVolume, func(c *cluster) {
		p := newProgram(c)
		for chunk := range 30 {
			for i := range 40 {
				p.save(fmt.Sprint(chunk, "/", i), 10)
			}
			c.remount()
		}
		p.expectRest()
	})
}

// TestRestWithCompressedFiles: blocks that shrink unevenly make small extents, which no join mends.
func TestRestWithCompressedFiles(t *testing.T) {
	runOn(t, localVolume, func(c *cluster) {
		p := newProgram(c)
		p.fill = harness.FillMixed
		c.must(c.volume.SetCompression(bg, lcfs.RootIno, fs.CompressionOn))
		p.save("archive", 8*mib)
		p.fill = fillUnevenly
		p.save("uneven", 8*mib)
		p.fill = harness.FillMixed
		p.savePages("db", 2*mib)
		for i := range 20 {
			p.save(fmt.Sprint("kept/", i), p.between(1, 200)*kib)
			p.save(fmt.Sprint("deleted/", i), p.between(1, 400)*kib)
			p.overwrite("db", p.choosePages("db", 40))
			c.remount()
		}
		p.emptyDir("deleted")
		p.expectRest()
	})
}

// TestRestWithClones: a join of either file would store their shared bytes twice.
func TestRestWithClones(t *testing.T) {
	runOn(t, localVolume, func(c *cluster) {
		const pages = 1024
		p := newProgram(c)
		p.files["image"] = make([]*piece, pages)
		for numbers := range slices.Chunk(p.rnd.Perm(pages), 64) {
			p.overwrite("image", numbers)
			c.must(c.volume.Persist(bg))
		}
		p.clone("image", "clone")
		if n := len(c.listExtents("clone")); n < pages/2 {
			c.Fatalf("the clone has only %d extents, so the test shows nothing", n)
		}
		p.expectRest()
		if !slices.Equal(c.listExtents("image"), c.listExtents("clone")) {
			c.Error("the file and its clone no longer share all bytes")
		}
	})
}

// expectRest checks that upkeep ends, and that it rewrites the stored bytes at most once. The
// second mount comes after more than a week, when upkeep counts the files as cold.
func (p *program) expectRest() {
	p.Helper()
	p.stop() // small writes reach their chunk files only when the chunks are finalized
	stored := p.countWritten()
	for _, pause := range []time.Duration{0, 8 * 24 * time.Hour} {
		p.restartAt(time.Now().Add(pause))
		p.rest(2 * time.Minute)
		p.remount() // upkeep may look at its own chunks only once they are closed
		p.rest(time.Minute)
		settled := p.countWritten()
		p.remount()
		p.rest(2 * time.Minute)
		if more := p.countWritten() - settled; more > 0 {
			p.Errorf("upkeep does not end after a pause of %v: it has written %d further bytes", pause, more)
		}
	}
	upkeep := p.countWritten() - stored
	p.Logf("upkeep has written %d bytes, after %d of the program", upkeep, stored)
	if upkeep > stored {
		p.Errorf("upkeep has written %d bytes, and the program only %d", upkeep, stored)
	}
	p.compareFiles()
}

// clone copies a file of the root directory, as copy_file_range(2) does.
func (p *program) clone(from, to string) {
	files := p.volume.Files()
	source, err := files.Lookup(bg, lcfs.RootIno, from)
	p.must(err)
	in, err := files.Open(bg, source.Ino, false)
	p.must(err)
	defer files.Release(in.Ino)
	target, err := files.Create(bg, lcfs.RootIno, to, meta.TypeFile|0o644, 0, fs.Caller{})
	p.must(err)
	out, err := files.Open(bg, target.Ino, false)
	p.must(err)
	defer files.Release(out.Ino)
	for at, size := int64(0), countNeeded(tree{from: p.files[from]}); at < size; {
		n, err := files.Copy(bg, fs.Source{Ino: in.Ino, FID: in.FID}, at, out, at, size-at)
		p.must(err)
		at += n
	}
	p.files[to] = p.files[from]
}

func (c *cluster) listExtents(name string) []fs.ExtentInfo {
	info, err := c.volume.Info(bg, name)
	c.must(err)
	return info.Extents
}

// fillUnevenly begins each 16 KiB with a random number of random bytes, and leaves the rest zero.
func fillUnevenly(rnd *rand.Rand, p []byte) {
	for part := range slices.Chunk(p, 16*kib) {
		harness.FillRandom(rnd, part[:1+rnd.IntN(len(part))])
	}
}
