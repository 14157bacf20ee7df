package lint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

var (
	procPath    = regexp.MustCompile(`/proc\b`)
	ownProcPath = regexp.MustCompile(`/proc/(self|thread-self|sys)/`)
)

// TestOnlyCallerReadsProc keeps all that a mount reads in /proc about other processes in one
// package, whose comment says what happens if /proc hides them.
func TestOnlyCallerReadsProc(t *testing.T) {
	for _, p := range listPackages(t) {
		if !within(p.ImportPath, module+"fs") || p.ImportPath == module+"fs/internal/caller" {
			continue
		}
		for _, name := range p.GoFiles {
			src, err := os.ReadFile(filepath.Join(p.Dir, name))
			if err != nil {
				t.Fatal(err)
			}
			for _, path := range findProcPaths(t, string(src)) {
				t.Errorf("%s/%s names %s; only fs/internal/caller may", p.ImportPath, name, path)
			}
		}
	}
}

func TestFindProcPaths(t *testing.T) {
	for expr, want := range map[string]int{
		`fmt.Sprintf("/proc/%d/status", pid)`: 1,
		`"/proc/" + pid`:                      1,
		`filepath.Join("/proc", pid)`:         1,
		`"/proc/1/syscall"`:                   1,
		`"/proc/self/exe"`:                    0,
		`"/proc/sys/fs/fuse/max_pages_limit"`: 0,
		`"/process" // not /proc/1`:           0,
	} {
		if got := findProcPaths(t, "package a\n\nvar _ = "+expr); len(got) != want {
			t.Errorf("%s: found %q, want %d paths", expr, got, want)
		}
	}
}

// findProcPaths returns the strings in a source file that may lead to another process in /proc.
func findProcPaths(t *testing.T, src string) (paths []string) {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), "", src, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	for n := range ast.Preorder(file) {
		if s, ok := n.(*ast.BasicLit); ok && procPath.MatchString(ownProcPath.ReplaceAllString(s.Value, "")) {
			paths = append(paths, s.Value)
		}
	}
	return paths
}
