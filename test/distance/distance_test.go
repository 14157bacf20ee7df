package distance

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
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
	// The mount commits in the background for as long as the work takes. So the row may add a round
	// trip for each round trip time that it has lost to load, and full load hides a fault.
	steady bool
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
		{row: "untar, second mount has read the tree", roundTrips: 100, steady: true},
		{row: "two mounts create in one directory", roundTrips: 200, steady: true},
	},
	"taking turns": {
		{row: "a file in each directory, second mount has read the tree", roundTrips: 120},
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
	var running sync.WaitGroup
	for name, list := range bounds {
		running.Go(func() { t.Run(name, func(t *testing.T) { checkBounds(t, list) }) })
	}
	running.Wait()
}

func checkBounds(t *testing.T, bounds []bound) {
	var rows []Row
	for _, b := range bounds {
		rows = append(rows, Rows[slices.IndexFunc(Rows, func(r Row) bool { return r.Name == b.row })])
	}
	site := startSite(t, rows)
	for i, b := range bounds {
		stalled := watchStalls()
		got, err := site.Measure(rows[i])
		if err != nil {
			t.Fatalf("%s: %v", b.row, err)
		}
		if b.steady {
			b.roundTrips += int64(stalled() * float64(got.Time/shape.RoundTrip))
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

func startSite(t *testing.T, rows []Row) *Site {
	program, err := filepath.Abs(cmp.Or(os.Getenv("LCFS_TEST_PROGRAM"), "../../bin/lcfs"))
	if err != nil {
		t.Fatal(err)
	}
	logs := t.TempDir()
	site, err := Start(t.Context(), Config{Program: program, Rows: rows, Logs: logs, LargeFile: 20, Shape: shape})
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

// watchStalls returns a function that gives the share of the time since in which a thread has
// waited for a processor; 1 if the kernel does not tell.
func watchStalls() (share func() float64) {
	read := func() (micros float64, err error) {
		pressure, _ := os.ReadFile("/proc/pressure/cpu") // the scan fails then
		_, total, _ := strings.Cut(string(pressure), "total=")
		_, err = fmt.Sscan(total, &micros)
		return micros, err
	}
	began := time.Now()
	before, failed := read()
	return func() float64 {
		after, err := read()
		if failed != nil || err != nil {
			return 1
		}
		return (after - before) / float64(time.Since(began).Microseconds())
	}
}
