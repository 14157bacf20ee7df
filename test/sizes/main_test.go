package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"lcfs/test/harness"
)

// TestMain plays the command if a test asks for that: 'sizes ROOT run' replaces its process.
func TestMain(m *testing.M) {
	if os.Getenv("LCFS_TEST_PLAY_SIZES") != "" {
		main()
		return
	}
	m.Run()
}

// newTree writes a small tree with a table, and returns its root.
func newTree(t *testing.T, table string) string {
	t.Helper()
	root := t.TempDir()
	for name, text := range map[string]string{
		tableFile:                  table,
		"a/a_test.go":              "package a\nfunc TestA()\nfunc FuzzA()\nfunc Example()\nfunc Testify()\nfunc (r) TestR()",
		"a/testdata/x_test.go":     "package x\nfunc TestX()",
		"b/b_test.go":              "package b\nfunc TestB()\nfunc TestLong()\nfunc TestMain()\nconst s = `\nfunc TestS()`",
		"c/c_test.go":              "package c\nimport \"os/exec\"\nfunc TestC()",
		"test/all/all_test.go":     "package all\nfunc TestAll()\nfunc TestBut()",
		"test/named/named_test.go": "package named\nfunc TestNamed()\nfunc TestNew()",
	} {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

const smallTable = "# a comment\r\ntest/named gate TestNamed # why\r\n\r\ntest/all suites TestBut\ntest/all commit\n" +
	"b gate TestLong\n"

func TestChoice(t *testing.T) {
	root := newTree(t, smallTable)
	for args, want := range map[string]string{
		"tests commit":    "test/all TestAll,b TestB,a Example,a FuzzA,a TestA,c TestC,",
		"tests gate":      "test/named TestNamed,b TestLong,",
		"tests suites":    "test/named TestNew,test/all TestBut,",
		"packages commit": "./test/all isolated,./b isolated,./a plain,./c isolated,",
		"packages gate":   "./test/named isolated,./b isolated,",
	} {
		var out strings.Builder
		err := runCommand(append([]string{root}, strings.Fields(args)...), &out)
		if got := strings.ReplaceAll(out.String(), "\n", ","); err != nil || got != want {
			t.Errorf("%s: got %q and %v, want %q", args, got, err, want)
		}
	}
}

func TestRunNamesTheTests(t *testing.T) {
	root := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(newTree(t, smallTable), root); err != nil {
		t.Fatal(err)
	}
	t.Setenv("LCFS_TEST_PLAY_SIZES", "1")
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for folder, want := range map[string]string{"a": "Example|FuzzA|TestA", "b": "TestB"} {
		cmd := exec.Command(self, root, "run", "commit", "/bin/echo", "-test.v")
		cmd.Dir = filepath.Join(root, folder)
		if got := strings.TrimSpace(harness.Text(t, cmd)); got != "-test.v -test.run=^("+want+")$" {
			t.Errorf("the program of %s got %q", folder, got)
		}
	}
	again := exec.Command(self, root, "run", "commit", "/bin/echo", "-test.run=^TestB$")
	again.Dir = filepath.Join(root, "b")
	if got := strings.TrimSpace(harness.Text(t, again)); got != "-test.run=^TestB$" {
		t.Errorf("the repetition of one test got %q", got)
	}
}

func TestWrongTable(t *testing.T) {
	for table, want := range map[string]string{
		"b gate TestGone":                  ":1: b has no TestGone",
		"b gate\ngone gate":                ":2: gone has no tests",
		"b gate TestB\n\nb suites TestB\n": ":3: TestB of b has a size already",
		"b large":                          ":1: a row has",
		"b":                                ":1: a row has",
	} {
		err := runCommand([]string{newTree(t, table), "packages", "commit"}, &strings.Builder{})
		if err == nil || !strings.Contains(err.Error(), tableFile+want) {
			t.Errorf("%q: got %v, want %q", table, err, want)
		}
	}
}

// essentialTests stay in the gate, however dear they become.
var essentialTests = map[string][]string{
	"a real mount on a real cluster": {"test/cluster TestCluster", "test/cluster TestPromises"},
	"a killed server":                {"test/heal TestLosses"},
	"a power cut":                    {"test/power TestCluster"},
	"the simulation":                 {"test/sim TestSim"},
	"the stores of all releases": {"master/internal/state TestReleasedStores",
		"fs TestReleasedClusters", "fs TestReleasedSyncLogs", "test/offsite TestStoredCopies"},
	"the programs of the last release": {"test/api TestMethods"},
	"a takeover from the last release": {"test/handover TestOldRelease"},
}

func TestGateKeepsEssentials(t *testing.T) {
	packages, err := readPackages("../..")
	if err != nil {
		t.Fatal(err)
	}
	var gate strings.Builder
	printTests(&gate, packages, "commit")
	printTests(&gate, packages, "gate")
	for purpose, tests := range essentialTests {
		for _, test := range tests {
			if !slices.Contains(strings.Split(gate.String(), "\n"), test) {
				t.Errorf("the gate lacks %s, which it needs for %s", test, purpose)
			}
		}
	}
}
