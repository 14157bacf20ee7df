package main

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// bug is the loss of one operand of a condition.
type bug struct {
	name, file    string
	line          int
	before, after string // the condition
	start, end    int    // the operand's offsets in the file
	neutral       bool   // the value with which the operand has no effect
	importAt      int    // the offset behind the package clause

	number  int                 // in the build
	foundBy string              // "" while the bug survives
	tried   map[string][]string // by package, the tests that passed with the bug
}

// condition has a bug for each operand of an expression.
type condition struct {
	firstLine, lastLine int
	bugs                []*bug
}

// listConditions returns the conditions of a source file; a generated file has none.
func listConditions(file string, src []byte) (conditions []condition, err error) {
	set := token.NewFileSet()
	syntax, err := parser.ParseFile(set, file, src, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil || ast.IsGenerated(syntax) {
		return nil, err
	}
	function, seen := "", map[string]int{}
	var visit func(ast.Node) bool
	visit = func(node ast.Node) bool {
		if decl, ok := node.(*ast.GenDecl); ok && decl.Tok == token.CONST {
			return false
		}
		whole, _ := node.(ast.Expr)
		operands := listOperands(whole)
		if operands == nil {
			return true
		}
		c := condition{firstLine: set.Position(whole.Pos()).Line, lastLine: set.Position(whole.End()).Line}
		text := types.ExprString(whole)
		seen[function+text]++
		for i, o := range operands {
			sum := sha256.Sum256(fmt.Append(nil, function, text, seen[function+text], i))
			c.bugs = append(c.bugs, &bug{name: fmt.Sprintf("%s:%x", file, sum[:4]), file: file,
				line: set.Position(o.Pos()).Line, before: text, after: types.ExprString(dropOperand(whole, o.Expr)),
				start: set.Position(o.Pos()).Offset, end: set.Position(o.End()).Offset, neutral: o.neutral,
				importAt: set.Position(syntax.Name.End()).Offset, tried: map[string][]string{}})
			ast.Inspect(o.Expr, visit) // the arguments of a call have their own conditions
		}
		conditions = append(conditions, c)
		return false
	}
	for _, decl := range syntax.Decls {
		function = ""
		if f, ok := decl.(*ast.FuncDecl); ok {
			if function = f.Name.Name; f.Recv != nil {
				function += types.ExprString(f.Recv.List[0].Type)
			}
		}
		ast.Inspect(decl, visit)
	}
	return conditions, nil
}

type operand struct {
	ast.Expr
	neutral bool
}

// listOperands returns the operands of && and || in an expression, also inside brackets and
// behind !. It returns nil if the expression is no condition.
func listOperands(e ast.Expr) (operands []operand) {
	switch e := e.(type) {
	case *ast.ParenExpr:
		return listOperands(e.X)
	case *ast.UnaryExpr:
		return listOperands(e.X)
	case *ast.BinaryExpr:
		if e.Op != token.LAND && e.Op != token.LOR {
			return nil
		}
		for _, side := range []ast.Expr{e.X, e.Y} {
			inner := listOperands(side)
			if inner == nil {
				inner = []operand{{side, e.Op == token.LAND}}
			}
			operands = append(operands, inner...)
		}
	}
	return operands
}

// dropOperand returns a copy of an expression without one of its operands.
func dropOperand(e, dropped ast.Expr) ast.Expr {
	switch e := e.(type) {
	case *ast.ParenExpr:
		return &ast.ParenExpr{X: dropOperand(e.X, dropped)}
	case *ast.UnaryExpr:
		return &ast.UnaryExpr{Op: e.Op, X: dropOperand(e.X, dropped)}
	case *ast.BinaryExpr:
		switch dropped {
		case e.X:
			return e.Y
		case e.Y:
			return e.X
		}
		return &ast.BinaryExpr{X: dropOperand(e.X, dropped), Op: e.Op, Y: dropOperand(e.Y, dropped)}
	}
	return e
}

// drawBugs chooses count conditions, and one bug of each. It draws by a hash of the seed and the
// name, so a change elsewhere leaves most of a draw as it was.
func drawBugs(conditions []condition, seed uint64, count int) (bugs []*bug) {
	hash := func(purpose string, c condition) uint64 {
		sum := sha256.Sum256(fmt.Append(nil, seed, purpose, c.bugs[0].name))
		return binary.BigEndian.Uint64(sum[:])
	}
	slices.SortFunc(conditions, func(a, b condition) int { return cmp.Compare(hash("order", a), hash("order", b)) })
	for _, c := range conditions[:min(count, len(conditions))] {
		bugs = append(bugs, c.bugs[hash("operand", c)%uint64(len(c.bugs))])
	}
	return bugs
}

// switchSource is the package that the planted code calls. If an operand counts, Operand creates a
// file with the bug's number in the directory MUTATE_MARKS.
const switchSource = `package mutateswitch

import (
	"os"
	"strconv"
	"strings"
	"sync/atomic"
)

var (
	marks      = os.Getenv("MUTATE_MARKS")
	on, marked [%d]atomic.Bool
)

func init() {
	for _, word := range strings.Fields(os.Getenv("MUTATE_BUGS")) {
		number, _ := strconv.Atoi(word)
		on[number].Store(true)
	}
}

func Operand(number int, neutral, value bool) bool {
	if value != neutral && marks != "" && !marked[number].Swap(true) {
		os.WriteFile(marks+"/"+strconv.Itoa(number), nil, 0o644)
	}
	if on[number].Load() {
		return neutral
	}
	return value
}
`

// plantBugs numbers the bugs and writes them into a tree. All lines keep their numbers.
func plantBugs(tree, module string, bugs []*bug) error {
	insertions := map[string]map[int]string{} // by file and offset
	for i, b := range bugs {
		b.number = i
		if insertions[b.file] == nil {
			insertions[b.file] = map[int]string{b.importAt: `; import "` + module + `/mutateswitch"`}
		}
		insertions[b.file][b.start] += fmt.Sprintf("mutateswitch.Operand(%d, %t, ", i, b.neutral)
		insertions[b.file][b.end] += ")"
	}
	for file, at := range insertions {
		src, err := os.ReadFile(filepath.Join(tree, file))
		if err != nil {
			return err
		}
		var planted bytes.Buffer
		for offset, c := range append(src, '\n') {
			planted.WriteString(at[offset])
			planted.WriteByte(c)
		}
		if err := os.WriteFile(filepath.Join(tree, file), planted.Bytes(), 0o644); err != nil {
			return err
		}
	}
	dir := filepath.Join(tree, "mutateswitch")
	return errors.Join(os.Mkdir(dir, 0o755),
		os.WriteFile(dir+"/switch.go", fmt.Appendf(nil, switchSource, len(bugs)), 0o644))
}

// findBug returns the bug of a name in a tree.
func findBug(tree, name string) (*bug, error) {
	file, _, _ := strings.Cut(name, ":")
	conditions, err := readConditions(tree, file)
	for _, c := range conditions {
		if i := slices.IndexFunc(c.bugs, func(b *bug) bool { return b.name == name }); i >= 0 {
			return c.bugs[i], nil
		}
	}
	return nil, cmp.Or(err, fmt.Errorf("there is no bug %s: its condition has changed or gone", name))
}

func readConditions(tree, file string) ([]condition, error) {
	if !filepath.IsLocal(file) {
		return nil, fmt.Errorf("%s is no path from the root of the tree", file)
	}
	src, err := os.ReadFile(filepath.Join(tree, file))
	if err != nil {
		return nil, err
	}
	return listConditions(file, src)
}
