package fs

import (
	"maps"
	"os"
	"path"
	"reflect"
	"slices"
	"strings"
	"testing"
)

const fatesFile = "testdata/takeover.txt"

// TestTakeoverFates fails if a field is added to a mount's state without a decision whether a
// takeover carries it. fatesFile has the decisions.
func TestTakeoverFates(t *testing.T) {
	fates, visited := readFates(t), map[reflect.Type]bool{}
	unused := maps.Clone(fates)
	var visit func(reflect.Type)
	visit = func(typ reflect.Type) {
		if visited[typ] {
			return
		}
		visited[typ] = true
		switch typ.Kind() {
		case reflect.Map:
			visit(typ.Key())
			visit(typ.Elem())
		case reflect.Pointer, reflect.Slice, reflect.Array:
			visit(typ.Elem())
		case reflect.Struct:
			for i := range typ.NumField() {
				field, name := typ.Field(i), fieldName(typ, i)
				fate, decided := fates[name]
				delete(unused, name)
				if name != "" && !decided && holdsState(field.Type) {
					t.Errorf("what does a takeover do with %s? Give it a record or a reason, and add it to fs/%s",
						name, fatesFile)
				}
				if name == "" || fate == "part" || fate == "recorded" {
					visit(field.Type)
				}
			}
		}
	}
	visit(reflect.TypeFor[Volume]())
	for _, name := range slices.Sorted(maps.Keys(unused)) {
		t.Errorf("fs/%s has %s, which is no part of a mount's state", fatesFile, name)
	}
}

// fieldName returns PACKAGE.TYPE.FIELD, or "" if the type has no name or is not the mount's own.
// Such types may still contain the mount's, as atomic.Pointer does.
func fieldName(typ reflect.Type, i int) string {
	if !strings.HasPrefix(typ.PkgPath()+"/", "lcfs/fs/") {
		return ""
	}
	name, _, _ := strings.Cut(typ.Name(), "[")
	return path.Base(typ.PkgPath()) + "." + name + "." + typ.Field(i).Name
}

// holdsState is false for the types that serve one process only, and for the records themselves.
func holdsState(typ reflect.Type) bool {
	switch typ.String() {
	case "sync.Mutex", "sync.RWMutex", "sync.WaitGroup", "sync.Once", "sync.Cond", "context.Context", "*slog.Logger",
		"wait.Mutex", "*fault.Set", "*handover.Memory", "handover.Record", "[]handover.Record":
		return false
	}
	return typ.Kind() != reflect.Func && typ.Kind() != reflect.Chan && typ.Name() != "Config"
}

// readFates returns the fate of each field, by fieldName.
func readFates(t *testing.T) map[string]string {
	text, err := os.ReadFile(fatesFile)
	must(t, err)
	fates, typ := map[string]string{}, ""
	for line := range strings.Lines(string(text)) {
		decision, reason, _ := strings.Cut(line, "#")
		words := strings.Fields(decision)
		switch {
		case len(words) == 0:
		case line[0] != '\t':
			typ = words[0]
		case !slices.Contains([]string{"part", "recorded", "rebuilt", "dropped"}, words[0]):
			t.Errorf("no such fate: %s", line)
		case words[0] == "dropped" && strings.TrimSpace(reason) == "":
			t.Errorf("a dropped field needs a reason: %s", line)
		default:
			for _, field := range words[1:] {
				fates[typ+"."+field] = words[0]
			}
		}
	}
	return fates
}
