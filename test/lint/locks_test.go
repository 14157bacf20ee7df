package lint

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// parts are those of a leader: each has a lock called mu, and calls neither the others nor the
// state or the log while it holds it.
var parts = []string{"mounts", "chunkservers", "replicas"}

var (
	elsewhere = regexp.MustCompile(`\b(cfg\.(Servers|Chunks|Metrics|Gossip)|all\.(mounts|repair)|` +
		`k\.(servers|mounts)|term\.(View|Propose|Submit|Node|ReadCluster|ClusterAtLeast|RaiseVersion))\b`)
	underLock = regexp.MustCompile(`\.(update|current)$`) // call what they are given while they hold it
)

// TestLocksAreLeaves holds that nobody has to know an order among the locks of a leader's parts.
func TestLocksAreLeaves(t *testing.T) {
	for _, part := range parts {
		files, _ := filepath.Glob("../../master/internal/" + part + "/*.go") // the pattern is well-formed
		if len(files) == 0 {
			t.Errorf("there is no %s", part)
		}
		for _, file := range files {
			src, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for _, problem := range checkLocks(t, file, string(src)) {
				t.Error(problem)
			}
		}
	}
}

// TestCheckLocks shows that a call under a lock is found, and none where there is no lock.
func TestCheckLocks(t *testing.T) {
	for body, want := range map[string]int{
		"all.mu.Lock(); all.cfg.Servers.List(); all.mu.Unlock()":                               1,
		"all.mu.Lock(); all.mu.Unlock(); all.cfg.Servers.List()":                               0,
		"all.mu.Lock(); defer all.mu.Unlock(); if x { return all.term.Propose(y) }":            1,
		"all.mu.Lock(); if x { all.mu.Unlock(); k.servers.Look(); return }; k.mounts.Empty(y)": 1,
		"all.update(func() { all.repair.CheckSoon(x) })":                                       1,
		"all.mu.Lock(); defer all.mu.Unlock(); all.term.Go(func() { all.term.View(x) })":       0,
	} {
		if got := checkLocks(t, "a.go", "package a\n\nfunc f() {"+body+"}\n"); len(got) != want {
			t.Errorf("%s: found %q", body, got)
		}
	}
	if got := checkLocks(t, "a.go", "package a\n\n// f is f. all.mu is held.\nfunc f() { k.servers.Look() }\n"); len(got) != 1 {
		t.Errorf("under a caller's lock: found %q", got)
	}
}

// checkLocks returns a line for each call of another part while mu is held.
func checkLocks(t *testing.T, name, src string) []string {
	t.Helper()
	c := &lockChecker{set: token.NewFileSet()}
	file, err := parser.ParseFile(c.set, name, src, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	for _, decl := range file.Decls {
		if f, ok := decl.(*ast.FuncDecl); ok {
			doc := strings.Join(strings.Fields(f.Doc.Text()), " ")
			c.statements(f.Body.List, strings.Contains(doc, "mu is held"))
		}
	}
	return c.problems
}

type lockChecker struct {
	set      *token.FileSet
	problems []string
}

func (c *lockChecker) statements(list []ast.Stmt, held bool) {
	for _, s := range list {
		if e, ok := s.(*ast.ExprStmt); ok {
			switch text := types.ExprString(e.X); {
			case strings.HasSuffix(text, ".mu.Lock()"):
				held = true
				continue
			case strings.HasSuffix(text, ".mu.Unlock()"):
				held = false
				continue
			}
		}
		c.node(s, held)
	}
}

func (c *lockChecker) node(n ast.Node, held bool) {
	ast.Inspect(n, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.BlockStmt:
			c.statements(n.List, held)
		case *ast.CaseClause:
			c.statements(n.Body, held)
		case *ast.CommClause:
			c.statements(n.Body, held)
		case *ast.FuncLit: // runs later
			c.statements(n.Body.List, false)
		case *ast.CallExpr:
			c.call(n, held)
		default:
			return true
		}
		return false
	})
}

func (c *lockChecker) call(call *ast.CallExpr, held bool) {
	name := types.ExprString(call.Fun)
	if held && elsewhere.MatchString(name) {
		c.problems = append(c.problems, fmt.Sprintf("%s: %s is called under a lock", c.set.Position(call.Pos()), name))
	}
	c.node(call.Fun, held)
	for _, arg := range call.Args {
		if f, ok := arg.(*ast.FuncLit); ok && underLock.MatchString(name) {
			c.statements(f.Body.List, true)
		} else {
			c.node(arg, held)
		}
	}
}
