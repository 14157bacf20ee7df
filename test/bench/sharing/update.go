package sharing

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

const (
	sitePackages = "env/lib/site-packages"
	packageDir   = sitePackages + "/package"

	oldVersion, newVersion = 1, 2
)

// module is a file of the package.
type module struct {
	name string
	size int
}

func (m module) makeContent(version int) []byte {
	return makeContent(fmt.Sprint(version, " ", filepath.Base(m.name)), m.size)
}

// subpackage is a directory of the package.
type subpackage struct {
	dir     string
	modules []module
}

// library is the package, with each directory before its subdirectories.
type library []subpackage

// generateLibrary returns a package with modules of 1 to 32 KiB, and 8 of them in a directory.
func generateLibrary(modules int) library {
	l := library{{dir: packageDir}}
	for i := range modules {
		if n := i / 8; n == len(l) {
			l = append(l, subpackage{dir: fmt.Sprint(l[(n-1)/7].dir, "/sub", n)})
		}
		last := &l[len(l)-1]
		last.modules = append(last.modules, module{fmt.Sprint(last.dir, "/module", i, ".py"), 1024 << (i % 6)})
	}
	return l
}

// measureUpdate has one mount replace a package as conda does, while two mounts import it again
// and again. An operation is a module: removed and written anew, or imported.
func measureUpdate(r *run) {
	l := generateLibrary(r.limitOperations(400))
	r.must(os.MkdirAll(r.path(0, sitePackages), 0o755))
	installer := &worker{run: r}
	l.install(installer, oldVersion)
	if installer.answers.Wrong > 0 {
		r.must(fmt.Errorf("install the package: %s", installer.answers.Example))
	}
	r.must(syncPath(r.Mounts[0]))

	importers := onAllWorkers(l.importDuringUpdate)[1:3]
	inspect := func(version int) func() Answers {
		return func() (a Answers) {
			for _, t := range importers {
				a.Add(l.checkVersion(r, t.mount, version))
			}
			return a
		}
	}
	var before Figure
	r.verify(&before, inspect(oldVersion)) // it also fills the importers' caches
	o := r.measurePhase(phase{background: importers, counted: []task{{0, func(w *worker) {
		l.remove(w)
		l.install(w, newVersion)
	}}}})
	r.addBackgroundRate("import", o)
	o.rate.Answers.Add(before.Answers)
	r.verify(o.rate, inspect(newVersion))
}

func (l library) install(w *worker, version int) {
	for _, s := range l {
		w.answers.check(os.Mkdir(w.path(s.dir), 0o755))
		for _, m := range s.modules {
			content := m.makeContent(version)
			w.operate(func() error { return createFile(w.path(m.name), content) })
		}
	}
}

// remove counts no operation, because a module counts when it is written.
func (l library) remove(w *worker) {
	removeName := func(name string) {
		w.operate(func() error { return cmp.Or(os.Remove(w.path(name)), errNoWork) })
	}
	for _, s := range slices.Backward(l) {
		for _, m := range s.modules {
			removeName(m.name)
		}
		removeName(s.dir)
	}
}

// importDuringUpdate repeats the calls of an import. The package is half replaced, so a name may
// be missing, and the import then goes on with the next one.
func (l library) importDuringUpdate(w *worker) {
	tolerateMissing := func(operation func() error) bool {
		isMissing := false
		w.operate(func() error {
			err := operation()
			isMissing = errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ESTALE)
			if isMissing {
				return errNoWork
			}
			return err
		})
		return !isMissing
	}
	for i := 0; w.isRunning(); i++ {
		s := l[i%len(l)]
		isPresent := tolerateMissing(func() error {
			_, err := listNames(w.path(s.dir))
			return cmp.Or(err, errNoWork)
		})
		for _, m := range s.modules {
			if isPresent && w.isRunning() {
				tolerateMissing(func() error { return importEitherVersion(w.path(m.name), m) })
			}
		}
	}
}

// importEitherVersion accepts the old module, and the new one as far as it is written.
func importEitherVersion(path string, m module) error {
	got, err := importModule(path, m.size)
	if err != nil {
		return err
	}
	if len(got) < m.size && bytes.HasPrefix(m.makeContent(newVersion), got) {
		return errNoWork
	}
	if bytes.Equal(got, m.makeContent(oldVersion)) {
		return nil
	}
	return checkBytes(path, got, m.makeContent(newVersion))
}

// importModule makes the calls of Python: a stat of the directory, to see whether its listing is
// still valid, and a stat, an open and a read of the module.
func importModule(path string, size int) ([]byte, error) {
	for _, name := range []string{filepath.Dir(path), path} {
		if _, err := os.Stat(name); err != nil {
			return nil, err
		}
	}
	return readFile(path, size)
}

// checkVersion imports the whole package through a mount, which must show this version.
func (l library) checkVersion(r *run, mount, version int) Answers {
	var a Answers
	var want []string
	for _, s := range l {
		for _, m := range s.modules {
			path := r.path(mount, m.name)
			got, err := importModule(path, m.size)
			a.check(cmp.Or(err, checkBytes(path, got, m.makeContent(version))))
			want = append(want, m.name)
		}
	}
	got, err := listFiles(r.path(mount, ""))
	a.check(err)
	a.Add(compareItems("modules", got, want))
	return a
}
