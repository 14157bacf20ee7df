package sim

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"lcfs/test/harness"
)

var packageLine = regexp.MustCompile(`(?m)^package \w+$`)

var allPlants = slices.Concat(plants, rules, shardPlants, treePlants, editPlants, lockPlants, sitePlants, projectPlants)

// buildPlantOverlay returns the sources with all plants as an overlay for the go command: each is
// there and asleep until LCFS_PLANT names it.
func buildPlantOverlay(t *testing.T) (overlay string) {
	t.Helper()
	root, err := filepath.Abs("../..")
	must(t, err)
	dir := t.TempDir()
	replace, sources := map[string]string{}, map[string]string{}
	for _, p := range allPlants {
		path := filepath.Join(root, p.file)
		if sources[path] == "" {
			b, err := os.ReadFile(path)
			must(t, err)
			sources[path] = string(b)
		}
		if n := strings.Count(sources[path], p.old); n != 1 {
			t.Errorf("%q: its place is %d times in %s: plants.go has to follow the sources", p.name, n, p.file)
		}
		sources[path] = strings.Replace(sources[path], p.old,
			strings.ReplaceAll(p.new, "PLANTED", fmt.Sprintf("lcfs.Planted(%q)", p.name)), 1)
	}
	sources[filepath.Join(root,
		"pkg/lcfs/planted.go")] = "package lcfs\n\nimport \"os\"\n\nvar planted = os.Getenv(\"LCFS_PLANT\")\n\nfunc Planted(name string) bool { return name == planted }\n"
	for path, text := range sources {
		if !strings.Contains(text, "\"lcfs/pkg/lcfs\"") && strings.Contains(text, "lcfs.Planted") {
			text = packageLine.ReplaceAllString(text, "$0\n\nimport \"lcfs/pkg/lcfs\"")
		}
		copied := filepath.Join(dir, fmt.Sprint(len(replace), ".go"))
		must(t, os.WriteFile(copied, []byte(text), 0o600))
		replace[path] = copied
	}
	b, err := json.Marshal(map[string]any{"Replace": replace})
	must(t, err)
	overlay = filepath.Join(dir, "overlay.json")
	must(t, os.WriteFile(overlay, b, 0o600))
	return overlay
}

// seeds are what a planted bug may take to be found. Most are found with the first or second.
const seeds = 60

// tries is the same for histories.
const tries = 500

// TestPlants plants one bug after another in the cluster. A simulation that finds nothing wrong
// then is too weak. LCFS_TEST_PLANTS is how many of them, from the one on that the seed chooses.
// With -short it only sees whether the sources still have room for them.
func TestPlants(t *testing.T) {
	overlay := buildPlantOverlay(t)
	count := int(harness.EnvNumber(t, "LCFS_TEST_PLANTS", 2))
	if testing.Short() {
		count = 0
	}
	if count == 0 || t.Failed() {
		return
	}
	program := filepath.Join(t.TempDir(), "sim.test")
	if out, err := exec.Command("go", "test", "-c", "-vet=off", "-ldflags=-s -w", "-overlay", overlay,
		"-o", program, ".").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	first := int(harness.Seed(t)) - 1
	for i := range min(count, len(allPlants)) {
		which := (first*count + i) % len(allPlants)
		p, test := allPlants[which], "TestSim"
		if which >= len(allPlants)-len(projectPlants) {
			test = "TestSimProjects"
		} else if slices.Contains(treePlants, p) {
			test = "TestSimTrees"
		} else if slices.Contains(editPlants, p) {
			test = "TestSimEdits"
		} else if slices.Contains(lockPlants, p) {
			test = "TestSimLocks"
		} else if slices.Contains(sitePlants, p) {
			test = "TestSimSites"
		} else if which >= len(plants)+len(rules) {
			test = "TestSimCoded"
		} else if which >= len(plants) {
			test = "TestHistories"
		}
		t.Run(p.name, func(t *testing.T) {
			cmd := exec.Command(program, "-test.run=^"+test+"$", "-test.failfast", "-test.timeout=10m")
			if by, ok := elsewhere[p.name]; ok {
				cmd = exec.Command("go", "test", "-count=1", "-overlay", overlay, "-run=^"+by[1]+"$", "../../"+by[0])
			}
			cmd.Env = append(os.Environ(), "LCFS_PLANT="+p.name, "LCFS_TEST_SEED=1",
				fmt.Sprint("LCFS_TEST_SEEDS=", seeds),
				fmt.Sprint("LCFS_TEST_HISTORIES=", tries))
			out, err := cmd.CombinedOutput()
			if err == nil {
				t.Fatal("not found")
			}
			found, _, _ := bytes.Cut(out, []byte("what happened"))
			t.Logf("%.1000s", found)
		})
	}
}
