package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

var (
	testName = regexp.MustCompile(`^(Test|Fuzz|Example)([^a-z]|$)`)
	// processOrMount matches the sources of tests that start a process or mount a filesystem.
	processOrMount = regexp.MustCompile(`"os/exec"|\b(unix|syscall)\.Mount\(|` +
		`"lcfs/(pkg/disktest|test/cluster|test/harness/(lossfs|machine|s3))"`)
)

type testPackage struct {
	folder        string
	sizes         map[string]string // by the name of the test
	leavesProcess bool              // the tests do more than compute in their own process
}

func (p *testPackage) listTests(size string) []string {
	names := slices.Sorted(maps.Keys(p.sizes))
	return slices.DeleteFunc(names, func(name string) bool { return p.sizes[name] != size })
}

// readPackages returns the packages with tests, first those of the table.
func readPackages(root string) (packages []*testPackage, err error) {
	rows, err := readTable(root)
	if err != nil {
		return nil, err
	}
	var folders []string
	for _, r := range rows {
		folders = append(folders, r.folder)
	}
	err = fs.WalkDir(os.DirFS(root), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && isIgnored(name):
			return fs.SkipDir
		case strings.HasSuffix(name, "_test.go"):
			folders = append(folders, path.Dir(name))
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	for i, folder := range folders {
		if slices.Index(folders, folder) < i {
			continue
		}
		p, err := readPackage(root, folder, rows)
		if err != nil {
			return nil, err
		}
		packages = append(packages, p)
	}
	return packages, nil
}

// isIgnored reports whether the go command ignores a file or a folder, or the scripts write there.
func isIgnored(name string) bool {
	switch name {
	case ".":
		return false
	case "bin", "dist":
		return true
	}
	base := path.Base(name)
	return base == "testdata" || strings.ContainsAny(base[:1], "._")
}

func readPackage(root, folder string, rows []row) (*testPackage, error) {
	tree := os.DirFS(root)
	files, err := fs.Glob(tree, path.Join(folder, "*_test.go"))
	if err != nil {
		return nil, err
	}
	p := &testPackage{folder: folder, leavesProcess: strings.HasPrefix(folder, "test/")}
	var tests []string
	for _, file := range slices.DeleteFunc(files, isIgnored) {
		src, err := fs.ReadFile(tree, file)
		if err != nil {
			return nil, err
		}
		names, err := findTests(filepath.Join(root, file), src)
		if err != nil {
			return nil, err
		}
		tests = append(tests, names...)
		p.leavesProcess = p.leavesProcess || processOrMount.Match(src)
	}
	p.sizes, err = assignSizes(rows, folder, tests)
	return p, err
}

// findTests returns the names of the tests, fuzz functions and examples in a source file.
func findTests(file string, src []byte) (names []string, err error) {
	syntax, err := parser.ParseFile(token.NewFileSet(), file, src, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	for _, decl := range syntax.Decls {
		f, ok := decl.(*ast.FuncDecl)
		if !ok || f.Recv != nil {
			continue
		}
		if testName.MatchString(f.Name.Name) && f.Name.Name != "TestMain" {
			names = append(names, f.Name.Name)
		}
	}
	return names, nil
}
