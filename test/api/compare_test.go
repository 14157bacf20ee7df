package api

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// released is a made-up release: a public package, and an internal one that shows through it.
var released = map[string]string{
	"p/p.go": `package p
		import "lcfs/internal/old"
		type Files = old.Volume
		type Config struct{ Dir string; Size int; base }
		type base struct{ Log bool }
		type Store interface{ Get(key string) []byte }
		type ID int
		const Max = 1
		func (ID) String() string { return "" }
		func (*base) Close() {}
		func Open(dir string, more ...int) (*Files, error) { return nil, nil }`,
	"internal/old/old.go": `package old
		type Volume struct{}
		type Entry struct{ Name string }
		func (*Volume) List() []Entry { return nil }
		func Unreachable() {}`,
}

// TestCompare changes the made-up release in ways that break programs, each of which must be found,
// and in harmless ways, which must not.
func TestCompare(t *testing.T) {
	file := filepath.Join(t.TempDir(), "release.txt")
	writeList(t, file, describe(loadChanged(t), func(string) bool { return true }))
	for _, c := range []struct {
		name    string
		replace []string // pairs of old and new text
		want    []string
	}{
		{"harmless", []string{
			"old", "renamed", "Volume", "DB", "Entry", "Row", "Unreachable", "Other", "dir string", "path string",
			"[]byte", "[]uint8", "(*base) Close", "(base) Close", "Size int;", "Size int; Log bool; More int;",
			"type ID int", "type ID = number; type number int; type Added = renamed.Row; func A(renamed.Row) {}",
		}, nil},
		{"removed", []string{"func Open", "func open", "Max", "max", "Dir string;", "", "Close", "close", "Log", "log"},
			[]string{"p.Config.Close", "p.Config.Dir", "p.Config.Log", "p.Max", "p.Open"}},
		{"changed", []string{"...int", "[]int", "Size int", "Size int64", "Max =", "Max ID =", "(ID) S", "(*ID) S"},
			[]string{"p.Config.Size", "p.ID.String", "p.Max", "p.Open"}},
		{"field moved into an embedded type", []string{"Size int;", "", "Log bool", "Log bool; Size int"},
			[]string{"p.Config.Size"}},
		{"interface grown", []string{"[]byte }", "[]byte; Len() int }"}, []string{"p.Store"}},
		{"method behind an alias", []string{"List()", "List(int)"}, []string{"p.Files.List"}},
		{"field of an internal result", []string{"Name string", "Path string"}, []string{"p.Files.List#1.Name"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			problems := compare(readList(t, file), loadChanged(t, c.replace...))
			var got []string
			for _, problem := range problems {
				got = append(got, strings.Fields(problem)[0])
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("got %q, want problems with %q", problems, c.want)
			}
		})
	}
}

// loadChanged loads the made-up release with replacements in its paths and sources.
func loadChanged(t *testing.T, replace ...string) packages {
	t.Helper()
	dir, change := t.TempDir(), strings.NewReplacer(replace...)
	write := func(name, text string) {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	write("go.mod", "module lcfs\n\ngo 1.26\n")
	for name, text := range released {
		write(change.Replace(name), change.Replace(text))
	}
	return load(t, dir)
}
