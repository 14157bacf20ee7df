package distance

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"lcfs/test/cluster"
	"lcfs/test/harness/line"
)

// A bound is the most that a row may cost; 0 = any amount. Load splits batches of requests, so the
// bounds lie well above the counts of an idle machine.
type bound struct {
	row        string
	roundTrips int64
	mb         float64
}

// bounds has a list for each site. The sites mostly wait, so they run at once.
var bounds = map[string][]bound{
	"reading": {
		{row: "ls -lR, second mount idle", roundTrips: 120, mb: 1.7},
		{row: "grep -r", roundTrips: 400},
		{row: "grep -r of one subtree", mb: 1.8},
		{row: "grep -r of one subtree, after a remount", mb: 0.9},
	},
	"changing": {
		{row: "random reads", mb: 8},
		{row: "a file in each directory, second mount has read the tree", roundTrips: 120},
		{row: "untar, second mount has read the tree", roundTrips: 220},
	},
	"taking turns": {
		{row: "two mounts create in one directory", roundTrips: 400},
		{row: "a create at 150 ms beside a busy near mount", roundTrips: 25},
		{row: "an append at 150 ms beside a busy near mount", roundTrips: 25},
	},
}

var shape = line.Shape{RoundTrip: 20 * time.Millisecond, Rate: 100e6}

// TestCounts checks bin/lcfs, or the program in LCFS_TEST_PROGRAM.
func TestCounts(t *testing.T) {
	if why := cmp.Or(cluster.Unavailable(), line.Unavailable()); why != "" {
		t.Skip(why)
	}
	if testing.Short() {
		t.Skip("starts clusters")
	}
	raisePriority(t)
	var running sync.WaitGroup
	for name, list := range bounds {
		running.Go(func() { t.Run(name, func(t *testing.T) { checkBounds(t, list) }) })
	}
	running.Wait()
}

// raisePriority lets this process and its later children run before other tests. A mount's turn
// lasts a fixed time, so mounts that get no processor need more turns for the same work.
func raisePriority(t testing.TB) {
	threads, err := os.ReadDir("/proc/self/task")
	for _, thread := range threads {
		id, _ := strconv.Atoi(thread.Name())
		err = cmp.Or(err, syscall.Setpriority(syscall.PRIO_PROCESS, id, -10))
	}
	if err != nil {
		t.Log("the priority stays:", err)
	}
}

func checkBounds(t *testing.T, bounds []bound) {
	var rows []Row
	for _, b := range bounds {
		rows = append(rows, Rows[slices.IndexFunc(Rows, func(r Row) bool { return r.Name == b.row })])
	}
	site := startSite(t, shape, rows)
	for i, b := range bounds {
		got, err := site.Measure(rows[i])
		if err != nil {
			t.Fatalf("%s: %v", b.row, err)
		}
		t.Logf("%s: %v", b.row, got)
		if b.roundTrips > 0 && got.RoundTrips > b.roundTrips {
			t.Errorf("%s takes %d round trips, want at most %d", b.row, got.RoundTrips, b.roundTrips)
		}
		if b.mb > 0 && got.MB() > b.mb {
			t.Errorf("%s moves %.2f MB, want at most %g", b.row, got.MB(), b.mb)
		}
	}
}

func startSite(t testing.TB, shape line.Shape, rows []Row) *Site {
	program, err := filepath.Abs(cmp.Or(os.Getenv("LCFS_TEST_PROGRAM"), "../../bin/lcfs"))
	if err != nil {
		t.Fatal(err)
	}
	logs := t.TempDir()
	site, err := Start(t.Context(), Config{Program: program, Rows: rows, Logs: logs, Shape: shape})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := cmp.Or(site.Close(), cluster.WatchLogs(filepath.Join(logs, "*.log"))()); err != nil {
			t.Error(err)
		}
	})
	return site
}
