package ageing

import (
	"bytes"
	"errors"
	"io"
	iofs "io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"slices"
	"strings"

	"lcfs/test/harness"
)

const pageSize = 4 * kib

// piece is the content of one write. It never changes, so trees can share it.
type piece struct{ data []byte }

// tree has the content of each file, by path. Its slices never change.
type tree map[string][]*piece

// countNeeded returns the bytes that the trees need together.
func countNeeded(trees ...tree) (sum int64) {
	seen := map[*piece]bool{}
	for _, files := range trees {
		for _, pieces := range files {
			for _, p := range pieces {
				if !seen[p] {
					seen[p] = true
					sum += int64(len(p.data))
				}
			}
		}
	}
	return sum
}

// program changes the files of the cluster's mount, and those of its model alike.
type program struct {
	*cluster
	rnd     *rand.Rand
	fill    func(*rand.Rand, []byte)
	files   tree
	written int64
}

func newProgram(c *cluster) *program {
	return &program{cluster: c, rnd: rand.New(rand.NewPCG(harness.Seed(c.T), 0)), fill: harness.FillRandom,
		files: tree{}}
}

// between returns a random number from least to most.
func (p *program) between(least, most int) int { return least + p.rnd.IntN(most-least+1) }

func (p *program) newPiece(size int) *piece {
	data := make([]byte, size)
	p.fill(p.rnd, data)
	p.written += int64(size)
	return &piece{data}
}

// write opens a file with a further flag, and writes the pieces in one call.
func (p *program) write(name string, flag int, pieces ...*piece) {
	p.must(p.root.MkdirAll(path.Dir(name), 0o755))
	f, err := p.root.OpenFile(name, os.O_WRONLY|os.O_CREATE|flag, 0o644)
	p.must(err)
	var data []byte
	for _, part := range pieces {
		data = append(data, part.data...)
	}
	_, err = f.Write(data)
	p.must(errors.Join(err, f.Close()))
}

func (p *program) save(name string, size int) {
	p.files[name] = []*piece{p.newPiece(size)}
	p.write(name, os.O_TRUNC, p.files[name]...)
}

func (p *program) extend(name string, size int) {
	last := p.newPiece(size)
	p.files[name] = append(slices.Clip(p.files[name]), last)
	p.write(name, os.O_APPEND, last)
}

// savePages saves a file for overwrite.
func (p *program) savePages(name string, size int) {
	pages := make([]*piece, size/pageSize)
	for i := range pages {
		pages[i] = p.newPiece(pageSize)
	}
	p.files[name] = pages
	p.write(name, os.O_TRUNC, pages...)
}

// overwrite writes the pages with these numbers, and syncs the file.
func (p *program) overwrite(name string, numbers []int) {
	f, err := p.root.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o644)
	p.must(err)
	pages := slices.Clone(p.files[name])
	for _, n := range numbers {
		pages[n] = p.newPiece(pageSize)
		_, err := f.WriteAt(pages[n].data, int64(n)*pageSize)
		p.must(err)
	}
	p.files[name] = pages
	p.must(errors.Join(f.Sync(), f.Close()))
}

// choosePages returns the numbers of count different pages of a file.
func (p *program) choosePages(name string, count int) []int {
	return p.rnd.Perm(len(p.files[name]))[:count]
}

func (p *program) remove(name string) {
	delete(p.files, name)
	p.must(p.root.Remove(name))
}

// emptyDir removes the files of a directory.
func (p *program) emptyDir(dir string) {
	for _, name := range slices.Sorted(maps.Keys(p.files)) {
		if path.Dir(name) == dir {
			p.remove(name)
		}
	}
}

// compareFiles compares the volume with the model, through a mount that has cached nothing.
func (p *program) compareFiles() {
	p.Helper()
	p.remount()
	p.compareTree(".", p.files)
}

func (c *cluster) compareSnapshot(name string, want tree) {
	c.Helper()
	c.compareTree(".snapshots/"+name, want)
}

// compareTree fails the test unless a directory has exactly the files of a tree.
func (c *cluster) compareTree(dir string, want tree) {
	c.Helper()
	found, buffer := 0, make([]byte, mib)
	c.must(iofs.WalkDir(c.root.FS(), dir, func(at string, e iofs.DirEntry, err error) error {
		if errors.Is(err, iofs.ErrPermission) && e.IsDir() { // a project without snapshots
			return nil
		} else if err != nil || e.IsDir() {
			return err
		}
		found++
		pieces, isKnown := want[strings.TrimPrefix(at, dir+"/")]
		if !isKnown || !c.hasContent(at, pieces, buffer) {
			c.Fatalf("%s differs from the model", at)
		}
		return nil
	}))
	if found != len(want) {
		c.Fatalf("%s has %d files, want %d", dir, found, len(want))
	}
}

// hasContent reads a file in order, and reports whether it consists of the pieces.
func (c *cluster) hasContent(name string, pieces []*piece, buffer []byte) bool {
	f, err := c.root.Open(name)
	c.must(err)
	defer f.Close()
	var unread []byte
	for _, p := range pieces {
		for want := p.data; len(want) > 0; {
			if len(unread) == 0 {
				n, err := f.Read(buffer)
				if unread = buffer[:n]; n == 0 && errors.Is(err, io.EOF) {
					return false
				} else if n == 0 {
					c.must(err)
				}
			}
			n := min(len(want), len(unread))
			if !bytes.Equal(want[:n], unread[:n]) {
				return false
			}
			want, unread = want[n:], unread[n:]
		}
	}
	n, err := f.Read(buffer)
	return len(unread)+n == 0 && errors.Is(err, io.EOF)
}
