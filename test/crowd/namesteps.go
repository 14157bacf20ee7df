package crowd

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// rename notes what it did to the program's names. Directories that are moved or replaced
// must be ones that can be.
func (p *program) rename(from, to string, flags uint) {
	p.must(retryOnEINTR(func() error {
		return unix.Renameat2(unix.AT_FDCWD, p.absolutePath(from), unix.AT_FDCWD, p.absolutePath(to), flags)
	}),
		"rename %s %s, flags %d", from, to, flags)
	for _, path := range []string{from, to} {
		if n := p.names[path]; n != nil {
			n.moved = len(p.Dirs) > 1 && n.kind == dir
		}
	}
	if flags == unix.RENAME_EXCHANGE {
		p.names.exchange(from, to)
	} else {
		p.names.rename(from, to)
	}
}

// unlinkFiles removes files, so many that there do not get too many.
func unlinkFiles(p *program) {
	for {
		path := p.pickPath(func(path string, n *node) bool { return n.kind != dir && isMovable(path, n) })
		if path == "" {
			return
		}
		p.must(retryOnEINTR(func() error { return unix.Unlink(p.absolutePath(path)) }), "unlink %s", path)
		p.names.remove(path)
		p.checkPath(path)
		if len(p.names) <= mostNames {
			return
		}
	}
}

func linkFile(p *program) {
	from := p.pickPath(func(_ string, n *node) bool { return n.kind != dir })
	to := p.newPath(p.names[from].kind)
	err := os.Link(p.absolutePath(from), p.absolutePath(to))
	if errors.Is(err, unix.ENOENT) {
		// if somebody looks at a file in the moment in which it loses a name, the
		// kernel may count that twice
		p.checkPath(from)
		err = os.Link(p.absolutePath(from), p.absolutePath(to))
	}
	p.must(err, "link %s %s", from, to)
	p.names.add(to, p.names[from])
	p.checkPath(to)
	p.checkPath(from)
}

// moveFile gives a file another name, which may be that of another one.
func moveFile(p *program) {
	from := p.pickPath(isMovableFile)
	if from == "" {
		return
	}
	to, flags := p.newPath(file), uint(p.rnd.IntN(2))*unix.RENAME_NOREPLACE
	if p.rnd.IntN(2) == 0 {
		to, flags = p.pickPath(isFile), 0
	}
	same := p.names[from] == p.names[to]
	p.rename(from, to, flags)
	p.checkPath(to)
	if !same {
		p.checkPath(from)
	}
}

func exchangeNames(p *program) {
	kind := isFile
	if p.rnd.IntN(3) == 0 {
		kind = isDir
	}
	a, b := p.pickPath(kind), p.pickPath(kind)
	if a == "" || isBelow(a, b) || isBelow(b, a) {
		return
	}
	p.rename(a, b, unix.RENAME_EXCHANGE)
	p.checkPath(a)
	p.checkPath(b)
}

// createTakenName does what must be refused, as a name is taken.
func createTakenName(p *program) {
	taken := p.pickPath(matchAny)
	_, err := os.OpenFile(p.absolutePath(taken), os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o644)
	p.mustFail(err, unix.EEXIST, "create %s", taken)
	p.mustFail(retryOnEINTR(func() error { return unix.Mkdir(p.absolutePath(taken), 0o755) }), unix.EEXIST, "mkdir %s", taken)
	if from := p.pickPath(isMovableFile); from != "" {
		err := retryOnEINTR(func() error {
			return unix.Renameat2(unix.AT_FDCWD, p.absolutePath(from), unix.AT_FDCWD, p.absolutePath(taken),
				unix.RENAME_NOREPLACE)
		})
		p.mustFail(err, unix.EEXIST, "rename %s %s, if that is free", from, taken)
	}
	p.checkPath(taken)
}

func makeDir(p *program) {
	if len(p.names.pathsWhere(isDir)) < mostNames/3 {
		p.newDir(p.newPath(dir))
	}
}

func (p *program) newDir(path string) {
	p.must(retryOnEINTR(func() error { return unix.Mkdir(p.absolutePath(path), 0o755) }), "mkdir %s", path)
	var st unix.Stat_t
	p.must(unix.Lstat(p.absolutePath(path), &st), "lstat %s", path)
	p.names.add(path, &node{kind: dir, ino: st.Ino, mode: 0o755})
	p.checkPath(path)
}

// moveDir moves a directory with all that is in it.
func moveDir(p *program) {
	from, to := p.pickPath(isDir), p.newPath(dir)
	if from == "" || isBelow(to, from) {
		return
	}
	p.rename(from, to, 0)
	p.checkPath(to)
	p.checkPath(from)
	if below := p.pickPath(func(path string, _ *node) bool { return isBelow(path, to) }); below != "" {
		p.checkPath(below)
		p.checkPath(from + below[len(to):])
	}
}

// replaceDir puts a directory in the place of another one, which must be empty.
func replaceDir(p *program) {
	from, to := p.pickPath(isDir), p.pickPath(isDir)
	if from == to || isBelow(to, from) || isBelow(from, to) {
		return
	}
	if len(p.names.childrenOf(to)) > 0 {
		err := retryOnEINTR(func() error { return unix.Rename(p.absolutePath(from), p.absolutePath(to)) })
		p.mustFail(err, unix.ENOTEMPTY, "rename %s %s, which is not empty", from, to)
		return
	}
	p.rename(from, to, 0)
	p.checkPath(to)
	p.checkPath(from)
}

func removeDir(p *program) {
	path := p.pickPath(isDir)
	if path == "" {
		return
	}
	err := retryOnEINTR(func() error { return unix.Rmdir(p.absolutePath(path)) })
	if len(p.names.childrenOf(path)) > 0 {
		p.mustFail(err, unix.ENOTEMPTY, "rmdir %s, which is not empty", path)
		return
	}
	p.must(err, "rmdir %s", path)
	p.names.remove(path)
	p.checkPath(path)
}

func makeSymlink(p *program) {
	path := p.newPath(symlink)
	n := &node{kind: symlink, mode: 0o777, target: formatName(p.Number, file, p.rnd.IntN(1000))}
	p.must(os.Symlink(n.target, p.absolutePath(path)), "symlink %s %s", n.target, path)
	var st unix.Stat_t
	p.must(unix.Lstat(p.absolutePath(path), &st), "lstat %s", path)
	n.ino = st.Ino
	p.names.add(path, n)
	p.checkPath(path)
}

func listRandomDir(p *program) {
	parents := sharedDirs()
	p.checkListing(parents[p.rnd.IntN(len(parents))])
}
