package crowd

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// program works with names of its own in shared directories, and knows what has to be there.
type program struct {
	*Plan
	rnd    *rand.Rand
	mount  int // in which it works just now
	names  names
	held   []*held
	number int // of the last name
	files  int // that it has made
	step   int

	mu     sync.Mutex
	log    []string // the last steps; guarded by mu
	check  func()   // what is looked at just now
	failed bool
}

// held is a file that stays open, in one mount.
type held struct {
	*os.File
	node  *node
	mount int
	mem   []byte // the file in memory, if it is mapped
	dirty bool   // another mount need not see yet what was written
	stale bool   // changed in another mount since it was opened
}

const (
	mostNames = 24
	mostHeld  = 5
	mostSteps = 60 // that are told of
)

func (p *program) run() {
	debug.SetPanicOnFault(true) // a mapping may turn out to be of a shorter file
	defer func() {
		if fault := recover(); fault != nil {
			p.printLastSteps(fmt.Sprintf("%v\n%s", fault, debug.Stack()))
			os.Exit(1)
		}
	}()
	p.rnd = rand.New(rand.NewPCG(p.Seed, uint64(p.Number)))
	p.names = names{}
	p.saveByRename(formatName(p.Number, file, 0))
	go p.exitIfStuck()
	total := 0
	for _, s := range steps {
		total += s.weight
	}
	for ; p.step < p.Steps; p.step++ {
		if len(p.Dirs) > 1 && p.rnd.IntN(p.Stay) == 0 {
			p.switchMount()
		}
		choice := p.rnd.IntN(total)
		for _, s := range steps {
			if choice -= s.weight; choice < 0 {
				s.do(p)
				break
			}
		}
		p.checkSample()
	}
	for range p.Dirs {
		p.switchMount()
		for _, parent := range sharedDirs() {
			p.checkListing(parent)
		}
		for _, path := range p.names.pathsWhere(matchAny) {
			p.checkPath(path)
		}
	}
	p.cleanUp()
}

func matchAny(string, *node) bool { return true }

// cleanUp removes all but the document.
func (p *program) cleanUp() {
	paths := p.names.pathsWhere(isMovable)
	slices.Reverse(paths) // what is in a directory comes behind it
	for _, path := range paths {
		p.must(os.Remove(p.absolutePath(path)), "remove %s", path)
		p.names.remove(path)
	}
}

// switchMount continues in the next mount. It first syncs the written files, so that their bytes
// must be visible there.
func (p *program) switchMount() {
	for _, h := range p.held {
		if h.dirty {
			p.must(h.Sync(), "fsync %s", h.Name())
			h.dirty = false
		}
	}
	p.mount = (p.mount + 1) % len(p.Dirs)
	for _, path := range p.names.pathsWhere(isDir) {
		if n := p.names[path]; n.moved {
			n.moved = false
			p.revisitMovedDir(path)
		}
	}
}

// revisitMovedDir looks at a directory that was moved in another mount. The kernel has it under
// its old name, and cannot put it in its new place while anybody renames or changes the old
// one: then it says ESTALE.
func (p *program) revisitMovedDir(path string) {
	var st unix.Stat_t
	err := error(unix.ESTALE)
	for tries := 0; err == unix.ESTALE && tries < 1000; tries++ {
		if err = unix.Lstat(p.absolutePath(path), &st); err != nil {
			time.Sleep(time.Millisecond)
		}
	}
	p.must(err, "lstat %s, which was moved", path)
}

// recordStep keeps what was done.
func (p *program) recordStep(err error, what string, args ...any) error {
	result := "ok"
	if err != nil {
		result = err.Error()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.log = append(p.log, fmt.Sprintf("%s mount %d: %s: %s", time.Now().Format("15:04:05.000000"), p.mount+1,
		fmt.Sprintf(what, args...), result))
	p.log = p.log[max(0, len(p.log)-mostSteps):]
	return err
}

func (p *program) must(err error, what string, args ...any) {
	if p.recordStep(err, what, args...) != nil {
		p.fail("this must not fail")
	}
}

// mustFail holds that a call fails with this error.
func (p *program) mustFail(err error, want syscall.Errno, what string, args ...any) {
	if !errors.Is(p.recordStep(err, what, args...), want) {
		p.fail("want: %v", want)
	}
}

// fail ends the program. It tells what is wrong, and whether that lasts.
func (p *program) fail(what string, args ...any) {
	const trust = time.Second // the longest for which the kernel answers from memory
	what = fmt.Sprintf(what, args...)
	if p.failed {
		fmt.Println("2 s later:", what)
		os.Exit(1)
	}
	p.printLastSteps(what)
	if check := p.check; check != nil {
		p.failed, p.check = true, nil
		time.Sleep(2 * trust)
		check()
		fmt.Println("2 s later all is as it should be")
	}
	os.Exit(1)
}

// printLastSteps prints the last steps and what came of them.
func (p *program) printLastSteps(what string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, step := range p.log {
		fmt.Println(strings.NewReplacer(p.Dirs[0]+"/", "", p.Dirs[len(p.Dirs)-1]+"/", "").Replace(step))
	}
	fmt.Printf("program %d, step %d, in mount %d: %s\n", p.Number, p.step, p.mount+1, what)
}

// exitIfStuck ends the program when it waits for something that never comes.
func (p *program) exitIfStuck() {
	const patience = 3 * time.Minute // far longer than anything takes
	for last := ""; ; time.Sleep(patience) {
		p.mu.Lock()
		now := p.log[len(p.log)-1]
		p.mu.Unlock()
		if now == last {
			buf := make([]byte, 1<<16)
			p.printLastSteps("nothing happens any more:\n" + string(buf[:runtime.Stack(buf, true)]))
			os.Exit(1)
		}
		last = now
	}
}

// setRecheck notes how to look again, until done is called.
func (p *program) setRecheck(check func()) (done func()) {
	old := p.check
	if old == nil {
		p.check = check
	}
	return func() { p.check = old }
}

func (p *program) absolutePath(path string) string { return filepath.Join(p.Dirs[p.mount], path) }

// checkSample compares some of what is there with what has to be.
func (p *program) checkSample() {
	if paths := p.names.pathsWhere(matchAny); len(paths) > 0 {
		p.checkPath(paths[p.rnd.IntN(len(paths))])
	}
	if len(p.held) > 0 {
		p.checkHeldFile(p.held[p.rnd.IntN(len(p.held))])
	}
}

// checkPath compares what is under a name with what has to be: maybe nothing.
func (p *program) checkPath(path string) {
	defer p.setRecheck(func() { p.checkPath(path) })()
	n := p.names[path]
	var st unix.Stat_t
	err := unix.Lstat(p.absolutePath(path), &st)
	if n == nil {
		p.mustFail(err, unix.ENOENT, "lstat %s", path)
		return
	}
	p.must(err, "lstat %s", path)
	p.compareAttrs(path, n, &st, true)
	switch n.kind {
	case symlink:
		target, err := os.Readlink(p.absolutePath(path))
		if p.must(err, "readlink %s", path); target != n.target {
			p.fail("%s leads to %q, want %q", path, target, n.target)
		}
		return
	case dir:
		p.checkListing(path)
	case file:
		f, err := os.Open(p.absolutePath(path))
		p.must(err, "open %s", path)
		p.must(unix.Fstat(int(f.Fd()), &st), "fstat %s", path)
		p.compareAttrs("the file opened as "+path, n, &st, true)
		p.checkContent(f, n)
		p.must(f.Close(), "close %s", path)
	}
	for key, want := range n.attrs {
		value := make([]byte, 100)
		length, err := unix.Getxattr(p.absolutePath(path), key, value)
		if p.must(err, "getxattr %s %s", path, key); string(value[:length]) != want {
			p.fail("%s of %s is %q, want %q", key, path, value[:length], want)
		}
	}
}

// compareAttrs compares attributes. The size of a file that was changed in another mount since it
// was opened may be the old one.
func (p *program) compareAttrs(what string, n *node, st *unix.Stat_t, size bool) {
	tell := func(kind byte, ino uint64, mode uint32, links int, size int) string {
		return fmt.Sprintf("%c, inode %d, mode %o, %d links, %d bytes", kind, ino, mode, links, size)
	}
	kinds := map[uint32]byte{unix.S_IFREG: file, unix.S_IFDIR: dir, unix.S_IFLNK: symlink}
	links, length := n.links, len(n.data)
	switch n.kind {
	case dir:
		links, length = 2+p.names.countSubdirs(p.pathOf(n)), int(st.Size)
	case symlink:
		length = len(n.target)
	}
	if !size {
		length = int(st.Size)
	}
	got := tell(kinds[st.Mode&unix.S_IFMT], st.Ino, st.Mode&0o7777, int(st.Nlink), int(st.Size))
	if want := tell(n.kind, n.ino, n.mode, links, length); got != want {
		p.fail("%s is: %s; want: %s", what, got, want)
	}
	if mtime := st.Mtim.Nano(); size && n.mtime != 0 && mtime != n.mtime {
		p.fail("%s was changed at %v, want %v", what, time.Unix(0, mtime), time.Unix(0, n.mtime))
	}
}

// pathOf returns a directory's path.
func (p *program) pathOf(n *node) string {
	return p.names.pathsWhere(func(_ string, other *node) bool { return n == other })[0]
}

// checkHeldFile compares a file that is held open. It may have no name any more.
func (p *program) checkHeldFile(h *held) {
	defer p.setRecheck(func() { p.checkHeldFile(h) })()
	var st unix.Stat_t
	p.must(unix.Fstat(int(h.Fd()), &st), "fstat %s, held open in mount %d", h.Name(), h.mount+1)
	p.compareAttrs("the open file "+h.Name(), h.node, &st, !h.stale)
	if h.stale {
		return
	}
	p.checkContent(h.File, h.node)
	if length := min(len(h.mem), len(h.node.data)); length > 0 {
		p.recordStep(nil, "look at %s in memory", h.Name())
		if d := describeDifference(h.mem[:length], h.node.data[:length]); d != "" {
			p.fail("%s in memory: %s", h.Name(), d)
		}
	}
}

func (p *program) checkContent(f *os.File, n *node) {
	got, err := io.ReadAll(io.NewSectionReader(f, 0, 1<<40))
	p.must(err, "read %s: %d bytes", f.Name(), len(got))
	if d := describeDifference(got, n.data); d != "" {
		p.fail("read %s: %s", f.Name(), d)
	}
}

// checkListing holds that a listing has each of the program's names once, and each that is there
// all the time.
func (p *program) checkListing(parent string) {
	defer p.setRecheck(func() { p.checkListing(parent) })()
	found, err := readDir(p.absolutePath(parent), 1<<(9+p.rnd.IntN(8)), func() {})
	p.must(err, "list %s: %d names", p.absolutePath(parent), len(found))
	if err := p.checkListedNames(parent, namesOf(found)); err != nil {
		p.fail("listing of %s: %v", p.absolutePath(parent), err)
	}
	want := p.names.childrenOf(parent)
	for _, e := range found {
		if program, _, _ := parseName(e.name); program != p.Number {
			continue
		}
		path := filepath.Join(parent, e.name)
		i := slices.Index(want, path)
		if i < 0 {
			p.fail("listing of %s: %s is there, or twice", p.absolutePath(parent), e.name)
		}
		want = slices.Delete(want, i, i+1)
		if n := p.names[path]; n.kind != e.kind || n.ino != e.ino {
			p.fail("listing of %s: %s is %c with inode %d, want %c with inode %d", p.absolutePath(parent), e.name, e.kind, e.ino,
				n.kind, n.ino)
		}
	}
	if len(want) > 0 {
		p.fail("listing of %s: %v are missing", p.absolutePath(parent), want)
	}
}

// pickPath draws one of the program's names.
func (p *program) pickPath(fits func(path string, n *node) bool) string {
	found := p.names.pathsWhere(fits)
	if len(found) == 0 {
		return ""
	}
	return found[p.rnd.IntN(len(found))]
}

func isFile(_ string, n *node) bool { return n.kind == file }
func isDir(_ string, n *node) bool  { return n.kind == dir }

// isMovable reports whether a name may go.
func isMovable(path string, _ *node) bool { return !isPermanent(path) }

func isMovableFile(path string, n *node) bool { return isFile(path, n) && isMovable(path, n) }

// newPath makes up a name, in a shared directory or in one of the program's own.
func (p *program) newPath(kind byte) string {
	parents := append(sharedDirs(), p.names.pathsWhere(isDir)...)
	return p.newPathIn(parents[p.rnd.IntN(len(parents))], kind)
}

func (p *program) newPathIn(parent string, kind byte) string {
	p.number++
	return filepath.Join(parent, formatName(p.Number, kind, p.number))
}

// retryOnEINTR repeats a call that a signal has interrupted: Go programs send themselves many.
func retryOnEINTR(call func() error) error {
	for {
		if err := call(); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}
