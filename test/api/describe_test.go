package api

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const module = "lcfs/"

// private matches the import paths of the module that programs cannot or need not import.
var private = regexp.MustCompile(`^lcfs/(cmd|test)(/|$)|/internal(/|$)`)

// packages are the public packages of a checkout, sorted by import path.
type packages []*types.Package

// load compiles the public packages of the module in dir, and reads their types.
func load(t *testing.T, dir string) (pkgs packages) {
	t.Helper()
	paths := slices.DeleteFunc(strings.Fields(string(goList(t, dir, "-e", "./..."))), private.MatchString)
	slices.Sort(paths)
	compiled := map[string]string{}
	out := goList(t, dir, append([]string{"-deps", "-export", "-json=ImportPath,Dir,Export"}, paths...)...)
	for dec := json.NewDecoder(bytes.NewReader(out)); dec.More(); {
		var p struct{ ImportPath, Dir, Export string }
		if err := dec.Decode(&p); err != nil {
			t.Fatal(err)
		}
		compiled[p.ImportPath] = p.Export
		if strings.HasPrefix(p.ImportPath, module) {
			// go test repeats a cached result unless something changes that this process has read
			if _, err := os.ReadDir(p.Dir); err != nil {
				t.Fatal(err)
			}
		}
	}
	from := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(compiled[path])
	})
	for _, path := range paths {
		p, err := from.Import(path)
		if err != nil {
			t.Fatal(err)
		}
		pkgs = append(pkgs, p)
	}
	return pkgs
}

func goList(t *testing.T, dir string, args ...string) []byte {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.Command("go", append([]string{"list"}, args...)...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list in %s: %v\n%s", dir, err, &stderr)
	}
	return out
}

// list maps a name, such as "pkg/keys.Keyring.Serial", to its kind and type.
type list map[string]string

// These words in a list restrict the use of a field or method.
const (
	promoted = "promoted " // a composite literal cannot set the field
	pointer  = "pointer "  // only the pointer type has the method
)

// describer builds a list. It calls each type of the module by the first name through which a
// program reaches it, so internal packages and types may be renamed, and a type may move behind an
// alias. A type without a public name is called after its first use: "fs.Files.ReadDir#1".
type describer struct {
	list   list
	keep   func(name string) bool
	names  map[*types.TypeName]string
	queue  []*types.Named // types that have a name, and whose members are still to be listed
	user   string         // the name that is being described
	hidden int            // types that are called after user
}

// describe lists the names that keep accepts. The other names play no part, so that a new name
// cannot change what an old type is called.
func describe(pkgs packages, keep func(name string) bool) list {
	d := &describer{list: list{}, keep: keep, names: map[*types.TypeName]string{}}
	var others []types.Object
	for _, p := range pkgs {
		for _, name := range p.Scope().Names() {
			o := p.Scope().Lookup(name)
			if !o.Exported() || !keep(fullName(o)) {
				continue
			}
			if _, isType := o.(*types.TypeName); !isType || !d.nameType(o.Type(), fullName(o)) {
				others = append(others, o)
			}
		}
	}
	for _, o := range others {
		kind := "alias "
		switch o.(type) {
		case *types.Const:
			kind = "const "
		case *types.Var:
			kind = "var "
		case *types.Func:
			kind = ""
		}
		d.add(fullName(o), kind, o.Type())
	}
	for i := 0; i < len(d.queue); i++ {
		d.addType(d.queue[i])
	}
	return d.list
}

func fullName(o types.Object) string {
	return strings.TrimPrefix(o.Pkg().Path(), module) + "." + o.Name()
}

// nameType gives t a name, and reports true, if t is a type of the module that has none yet.
func (d *describer) nameType(t types.Type, name string) bool {
	n, ok := types.Unalias(t).(*types.Named)
	if !ok || n.Obj().Pkg() == nil || !strings.HasPrefix(n.Obj().Pkg().Path(), module) || d.names[n.Obj()] != "" {
		return false
	}
	d.names[n.Obj()] = name
	d.queue = append(d.queue, n.Origin())
	return true
}

func (d *describer) add(name, kind string, t types.Type) {
	if d.keep(name) {
		d.user, d.hidden = name, 0
		d.list[name] = kind + d.format(t)
	}
}

// addType lists a type with its exported fields and methods.
func (d *describer) addType(t *types.Named) {
	name := d.names[t.Obj()]
	all := types.NewMethodSet(types.NewPointer(t))
	switch u := t.Underlying().(type) {
	case *types.Struct:
		d.list[name] = "type struct"
	case *types.Interface:
		all = types.NewMethodSet(t)
		d.list[name] = "type interface" + toImplement(name, u)
	default:
		d.add(name, "type ", u)
	}
	for _, field := range fieldNames(t, map[*types.Struct]bool{}) {
		o, path, _ := types.LookupFieldOrMethod(t, true, nil, field)
		if _, isField := o.(*types.Var); isField && len(path) > 1 {
			d.add(name+"."+field, promoted+"field ", o.Type())
		} else if isField {
			d.add(name+"."+field, "field ", o.Type())
		}
	}
	ofValue := types.NewMethodSet(t)
	for m := range all.Methods() {
		if o := m.Obj(); o.Exported() && ofValue.Lookup(nil, o.Name()) == nil {
			d.add(name+"."+o.Name(), pointer+"method ", o.Type())
		} else if o.Exported() {
			d.add(name+"."+o.Name(), "method ", o.Type())
		}
	}
}

// toImplement lists the methods of an interface that programs may implement, as a further method
// would break those programs. The clients of gRPC services grow with their service, and only
// generated code implements them.
func toImplement(name string, t *types.Interface) (methods string) {
	if strings.HasPrefix(name, "pkg/wire.") && strings.HasSuffix(name, "Client") {
		return ""
	}
	for m := range t.Methods() {
		if !m.Exported() {
			return ""
		}
		methods += " " + m.Name()
	}
	return methods
}

// fieldNames returns the sorted names of the exported fields of t and of the types that it embeds.
func fieldNames(t types.Type, seen map[*types.Struct]bool) (names []string) {
	if p, ok := types.Unalias(t).(*types.Pointer); ok {
		t = p.Elem()
	}
	s, ok := t.Underlying().(*types.Struct)
	if !ok || seen[s] {
		return nil
	}
	seen[s] = true
	for f := range s.Fields() {
		if f.Exported() {
			names = append(names, f.Name())
		}
		if f.Embedded() {
			names = append(names, fieldNames(f.Type(), seen)...)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// format writes a type without the names of parameters, and without aliases.
func (d *describer) format(t types.Type) string {
	var parts []string
	switch t := types.Unalias(t).(type) {
	case *types.Basic:
		return types.Typ[t.Kind()].Name() // byte is uint8
	case *types.Named:
		return d.formatNamed(t)
	case *types.TypeParam:
		return fmt.Sprint("T", t.Index())
	case *types.Pointer:
		return "*" + d.format(t.Elem())
	case *types.Slice:
		return "[]" + d.format(t.Elem())
	case *types.Array:
		return fmt.Sprintf("[%d]%s", t.Len(), d.format(t.Elem()))
	case *types.Map:
		return "map[" + d.format(t.Key()) + "]" + d.format(t.Elem())
	case *types.Chan:
		return [...]string{types.SendRecv: "chan ", types.SendOnly: "chan<- ", types.RecvOnly: "<-chan "}[t.Dir()] +
			d.format(t.Elem())
	case *types.Signature:
		return d.formatFunc(t)
	case *types.Struct:
		for f := range t.Fields() {
			parts = append(parts, f.Name()+" "+d.format(f.Type()))
		}
		return "struct{" + strings.Join(parts, "; ") + "}"
	case *types.Interface:
		if !t.IsMethodSet() {
			return t.String() // a constraint
		}
		for m := range t.Methods() {
			parts = append(parts, m.Name()+" "+d.format(m.Type()))
		}
		return "interface{" + strings.Join(parts, "; ") + "}"
	}
	panic(fmt.Sprintf("%s: a type of kind %T", d.user, t))
}

func (d *describer) formatNamed(t *types.Named) string {
	if d.nameType(t, fmt.Sprint(d.user, "#", d.hidden+1)) {
		d.hidden++
	}
	name := d.names[t.Obj()]
	if t.Obj().Pkg() == nil {
		name = t.Obj().Name() // error
	} else if name == "" {
		name = fullName(t.Obj()) // of another module
	}
	for arg := range t.TypeArgs().Types() {
		name += "[" + d.format(arg) + "]"
	}
	return name
}

func (d *describer) formatFunc(t *types.Signature) string {
	text := "func"
	for p := range t.TypeParams().TypeParams() {
		text += "[" + d.format(p.Constraint()) + "]"
	}
	var params, results []string
	for v := range t.Params().Variables() {
		params = append(params, d.format(v.Type()))
	}
	if t.Variadic() {
		params[len(params)-1] = "..." + strings.TrimPrefix(params[len(params)-1], "[]")
	}
	for v := range t.Results().Variables() {
		results = append(results, d.format(v.Type()))
	}
	text += "(" + strings.Join(params, ", ") + ")"
	if len(results) > 0 {
		text += " (" + strings.Join(results, ", ") + ")"
	}
	return text
}
