package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const tableFile = "test/sizes/table.txt"

var sizes = []string{"commit", "gate", "suites"}

// row gives a size to the named tests of a folder. A row without names gives the size to all tests
// of the folder that no other row names.
type row struct {
	line         int
	folder, size string
	names        []string
}

func readTable(root string) (rows []row, err error) {
	text, err := os.ReadFile(filepath.Join(root, tableFile))
	if err != nil {
		return nil, err
	}
	for i, line := range strings.Split(string(text), "\n") {
		line, _, _ = strings.Cut(line, "#")
		words := strings.Fields(line)
		if len(words) == 0 {
			continue
		}
		r := row{line: i + 1}
		if len(words) < 2 || !slices.Contains(sizes, words[1]) {
			return nil, r.newError("a row has a folder, one of the sizes %v, and names of tests", sizes)
		}
		r.folder, r.size, r.names = words[0], words[1], words[2:]
		rows = append(rows, r)
	}
	return rows, nil
}

func (r row) newError(format string, args ...any) error {
	return fmt.Errorf("%s:%d: %s", tableFile, r.line, fmt.Sprintf(format, args...))
}

// assignSizes returns the size of each test of a folder.
func assignSizes(rows []row, folder string, tests []string) (map[string]string, error) {
	otherwise := "commit"
	if strings.HasPrefix(folder, "test/") {
		otherwise = "suites"
	}
	assigned := map[string]string{}
	for _, r := range rows {
		if r.folder != folder {
			continue
		}
		if len(tests) == 0 {
			return nil, r.newError("%s has no tests", folder)
		}
		if len(r.names) == 0 {
			otherwise = r.size
		}
		for _, name := range r.names {
			if !slices.Contains(tests, name) {
				return nil, r.newError("%s has no %s; write its new name, or choose another test", folder, name)
			}
			if assigned[name] != "" {
				return nil, r.newError("%s of %s has a size already", name, folder)
			}
			assigned[name] = r.size
		}
	}
	for _, name := range tests {
		if assigned[name] == "" {
			assigned[name] = otherwise
		}
	}
	return assigned, nil
}
