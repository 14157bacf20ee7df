// Package api checks that programs written against a released version of lcfs still compile. It
// compares the exported Go API of all packages outside internal, cmd and test with one list for
// each release up to 0.5 in testdata. To add a release, pass a checkout of it:
//
//	git worktree add /tmp/cf5c48d cf5c48d
//	go test ./test/api -run TestReleases -record /tmp/cf5c48d
//
// A list has a line for each constant, variable, function, type, field and method that a program
// can reach: also promoted ones, and the members of internal types behind aliases and in
// signatures. It has the types of constants, but not their values.
package api

import (
	"flag"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var record = flag.String("record", "", "write the API of the checkout in `DIR` to testdata, under the name of DIR")

// withdrawn are the released names that lcfs does not keep: callbacks that only the mount's
// internal session calls.
var withdrawn = []string{"fs.Volume.Granted", "fs.Volume.Recalled", "fs.Volume.Lent", "fs.Volume.Standing",
	"fs.Volume.Wanted"}

// behindRows begins the names of the internal types that the deprecated fs.Snapshot.Rows returns.
// The members that earlier releases list stay, but no later release promises any.
const behindRows = "fs.Snapshot.Rows#"

// forCommands are the methods that only the commands of lcfs need. No release promises them, or
// the internal types that only their signatures have.
var forCommands = []string{"fs.Volume.JudgeAside", "fs.Volume.FindOpenFiles", "fs.Volume.NameMachine",
	"fs.Volume.UnsentBytes", "fs.Volume.FindSavedVersions", "fs.Volume.PersistChange"}

// isPromised reports whether the list of a new release has a name.
func isPromised(name string) bool {
	isLeftOut := slices.Contains(withdrawn, name) || slices.Contains(forCommands, name)
	return !isLeftOut && !strings.HasPrefix(name, behindRows)
}

// TestReleases fails for each name of a release that is gone or has another type.
func TestReleases(t *testing.T) {
	if *record != "" {
		list := describe(load(t, *record), isPromised)
		writeList(t, filepath.Join("testdata", filepath.Base(*record)+".txt"), list)
	}
	files, _ := filepath.Glob("testdata/*.txt") // the pattern is well-formed
	if len(files) == 0 {
		t.Fatal("testdata lists no release")
	}
	present := load(t, "../..")
	for _, file := range files {
		for _, problem := range compare(readList(t, file), present) {
			t.Errorf("%s: %s", file, problem)
		}
	}
}

// TestMetadataIsNotPromised fails if a new release would promise the methods of the mount's
// metadata.DB or metadata.Tx, behind fs.Snapshot.Rows or under any other name.
func TestMetadataIsNotPromised(t *testing.T) {
	names := describe(load(t, "../.."), isPromised)
	if names["fs.Snapshot.Rows"] == "" {
		t.Error("fs.Snapshot.Rows is not listed")
	}
	for name := range names {
		if strings.HasSuffix(name, ".ChangeAndWait") || strings.HasSuffix(name, ".PutExtents") {
			t.Errorf("a release would promise %s", name)
		}
	}
}

// TestNamesLeftOut fails if a new release would promise a withdrawn name, a method for commands, or
// the verdicts of the clean-up behind such a method.
func TestNamesLeftOut(t *testing.T) {
	pkgs := load(t, "../..")
	all, promised := describe(pkgs, func(string) bool { return true }), describe(pkgs, isPromised)
	for _, name := range forCommands {
		if all[name] == "" {
			t.Errorf("%s is gone; take it off the list", name)
		}
	}
	for _, name := range slices.Concat(withdrawn, forCommands) {
		if isPromised(name) {
			t.Errorf("a release would promise %s", name)
		}
	}
	for name := range promised {
		if strings.HasSuffix(name, ".Verdict") {
			t.Errorf("a release would promise %s", name)
		}
	}
}

// compare returns a line for each name of a release that the packages lack or have changed.
func compare(release list, pkgs packages) (problems []string) {
	present := describe(pkgs, func(name string) bool { return release[name] != "" })
	for _, name := range slices.Sorted(maps.Keys(release)) {
		switch was, is := release[name], present[name]; {
		case is == "":
			problems = append(problems, name+" is gone; keep it, marked Deprecated")
		case is != was && promoted+is != was && pointer+is != was: // these two allow programs more
			problems = append(problems, name+" has changed from "+was+" to "+is)
		}
	}
	return problems
}

func readList(t *testing.T, file string) list {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	l := list{}
	for line := range strings.Lines(string(text)) {
		name, what, ok := strings.Cut(strings.TrimSpace(line), " ")
		if !ok {
			t.Fatalf("%s: %q is not a name with its type", file, line)
		}
		l[name] = what
	}
	if len(l) == 0 {
		t.Fatalf("%s is empty", file)
	}
	return l
}

func writeList(t *testing.T, file string, l list) {
	t.Helper()
	var text []byte
	for _, name := range slices.Sorted(maps.Keys(l)) {
		text = append(text, name+" "+l[name]+"\n"...)
	}
	if err := os.WriteFile(file, text, 0o644); err != nil {
		t.Fatal(err)
	}
}
