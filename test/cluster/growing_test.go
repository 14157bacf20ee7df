package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/test/harness"
)

// TestGrowing has one mount append to a file while programs of another one read it, in all ways in
// which programs do, and look at its size. They get what was closed before they began, and no byte
// that nobody has written. LCFS_TEST_ROUNDS says for how many files, LCFS_TEST_SEED how they grow.
func TestGrowing(t *testing.T) {
	c := New(t, Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 2})
	first := harness.Seed(t)
	var reads, bytes int64
	for seed := first; seed < first+harness.EnvNumber(t, "LCFS_TEST_ROUNDS", 2) && !t.Failed(); seed++ {
		name := fmt.Sprint("log", seed)
		g := &growing{path: filepath.Join(c.Mounts[0], name)}
		g.run(t, filepath.Join(c.Mounts[1], name), seed)
		reads, bytes = reads+g.reads.Load(), bytes+g.closed.Load()
	}
	t.Logf("files grew to %d bytes, and were read %d times meanwhile", bytes, reads)
}

// growing is a file to which another mount appends.
type growing struct {
	path   string
	closed atomic.Int64 // bytes that were written and closed, or synced
	reads  atomic.Int64
	whole  sync.RWMutex // read by who reads it, locked by who makes the file shorter
}

// run has the file grow by way of two paths, and programs read it meanwhile. With every other seed
// it also becomes shorter.
func (g *growing) run(t *testing.T, elsewhere string, seed uint64) {
	must(t, os.WriteFile(g.path, nil, 0o644))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var programs sync.WaitGroup
	start := func(name string, program func(context.Context) error) {
		programs.Go(func() {
			debug.SetPanicOnFault(true) // of a mapping
			if err := program(ctx); err != nil {
				t.Errorf("seed %d: %s: %v", seed, name, err)
				cancel()
			}
		})
	}
	for name, read := range map[string]func(*os.File) (int64, error){
		"read": g.read, "mmap": g.mmap, "sendfile": g.sendfile, "stat": g.stat,
		"read of the end": g.readEnd,
	} {
		start(name, func(ctx context.Context) error { return g.again(ctx, read) })
		start(name+" of an open file", func(ctx context.Context) error { return g.keepOpen(ctx, read) })
	}
	shrinks := seed%2 == 0
	if !shrinks { // tail would begin again
		start("tail", g.tail)
	}
	err := g.change(ctx, rand.New(rand.NewPCG(seed, 0)), shrinks, elsewhere, g.path)
	cancel()
	programs.Wait()
	must(t, err)
}

// pattern is the file's content, which repeats itself and has no zeros.
var pattern = func() (p [251 << 8]byte) {
	for i := range p {
		p[i] = byte(1 + i%251)
	}
	return p
}()

// checkBytes reports the first byte that is not the one that was written at off and behind it.
func checkBytes(got []byte, off int64) error {
	for i, b := range got {
		if want := byte(1 + (off+int64(i))%251); b != want {
			return fmt.Errorf("%d bytes from %d on: byte %d is %d, want %d", len(got), off, off+int64(i), b, want)
		}
	}
	return nil
}

// change makes the file longer a hundred times, mostly by less than a page.
func (g *growing) change(ctx context.Context, random *rand.Rand, shrinks bool, paths ...string) error {
	for range 100 {
		if ctx.Err() != nil {
			return nil
		}
		path := paths[random.IntN(len(paths))]
		if shrinks && random.IntN(10) == 0 {
			if err := g.shrink(path, random.Int64N(g.closed.Load()+1)); err != nil {
				return err
			}
		}
		n := 1 + random.IntN(300)
		if random.IntN(10) == 0 {
			n = random.IntN(20_000)
		}
		if err := g.grow(path, n, random.IntN(4) > 0); err != nil {
			return err
		}
	}
	return nil
}

// shrink cuts the file while nobody reads it: as on a local disk, a read that is under way may get
// zeros for what goes.
func (g *growing) shrink(path string, size int64) error {
	g.whole.Lock()
	defer g.whole.Unlock()
	g.closed.Store(size)
	return os.Truncate(path, size)
}

func (g *growing) grow(path string, n int, appends bool) error {
	size, flags := g.closed.Load(), os.O_WRONLY
	if appends {
		flags |= os.O_APPEND
	}
	f, err := os.OpenFile(path, flags, 0)
	if err != nil {
		return err
	}
	if !appends {
		_, err = f.Seek(size, io.SeekStart)
	}
	if err == nil {
		_, err = f.Write(pattern[size%251:][:n])
	}
	err = errors.Join(err, f.Close())
	g.closed.Store(size + int64(n))
	return err
}

// again opens and reads the file until the end of ctx.
func (g *growing) again(ctx context.Context, read func(*os.File) (int64, error)) error {
	for ctx.Err() == nil {
		f, err := os.Open(g.path)
		if err == nil {
			err = errors.Join(g.once(f, read), f.Close())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (g *growing) keepOpen(ctx context.Context, read func(*os.File) (int64, error)) error {
	f, err := os.Open(g.path)
	if err != nil {
		return err
	}
	defer f.Close()
	for err == nil && ctx.Err() == nil {
		err = g.once(f, read)
	}
	return err
}

func (g *growing) once(f *os.File, read func(*os.File) (int64, error)) error {
	g.whole.RLock()
	defer g.whole.RUnlock()
	closed := g.closed.Load()
	n, err := read(f)
	if err == nil && n < closed {
		err = fmt.Errorf("%d bytes, but %d had been closed before", n, closed)
	}
	g.reads.Add(1)
	return err
}

// stat looks at the size by the file's name.
func (g *growing) stat(*os.File) (int64, error) {
	st, err := os.Stat(g.path)
	if err != nil {
		return 0, err
	}
	return st.Size(), nil
}

func (g *growing) read(f *os.File) (int64, error) {
	b, err := io.ReadAll(io.NewSectionReader(f, 0, 1<<40))
	return int64(len(b)), errors.Join(err, checkBytes(b, 0))
}

// readEnd reads little, so it can do so often.
func (g *growing) readEnd(f *os.File) (int64, error) {
	off := max(0, g.closed.Load()-100)
	b, err := io.ReadAll(io.NewSectionReader(f, off, 1<<40))
	return off + int64(len(b)), errors.Join(err, checkBytes(b, off))
}

func (g *growing) mmap(f *os.File) (int64, error) {
	st, err := f.Stat()
	if err != nil || st.Size() == 0 {
		return 0, err
	}
	b, err := unix.Mmap(int(f.Fd()), 0, int(st.Size()), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return 0, err
	}
	return st.Size(), errors.Join(checkBytes(b, 0), unix.Munmap(b))
}

// sendfile has the kernel copy the file, as servers do.
func (g *growing) sendfile(f *os.File) (int64, error) {
	st, err := f.Stat()
	if err != nil {
		return 0, err
	}
	fd, err := unix.MemfdCreate("copy", 0)
	if err != nil {
		return 0, err
	}
	to := os.NewFile(uintptr(fd), "copy")
	defer to.Close()
	var off int64
	for n := 1; n > 0 && off < st.Size(); {
		if n, err = unix.Sendfile(fd, int(f.Fd()), &off, int(st.Size()-off)); err != nil {
			return off, err
		}
	}
	b, err := io.ReadAll(io.NewSectionReader(to, 0, 1<<40))
	return off, errors.Join(err, checkBytes(b, 0))
}

// tail reads what tail -f prints.
func (g *growing) tail(ctx context.Context) error {
	cmd := exec.CommandContext(ctx, "tail", "--bytes=+1", "--follow", "--sleep-interval=0.01", g.path)
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return err
	}
	b := make([]byte, 1<<16)
	for off := int64(0); err == nil; {
		var n int
		n, err = out.Read(b)
		if wrong := checkBytes(b[:n], off); wrong != nil {
			err = wrong
		}
		off += int64(n)
	}
	_ = cmd.Wait() // it was killed
	if ctx.Err() != nil {
		return nil
	}
	return err
}
