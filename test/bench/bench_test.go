package main

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestMeasure runs one group in two directories and reads its figures back.
func TestMeasure(t *testing.T) {
	file := filepath.Join(t.TempDir(), "figures.json")
	places := []place{{"first", t.TempDir()}, {"second", t.TempDir()}}
	c := config{runs: 1, rows: regexp.MustCompile("^names$"), cold: "true", file: file}
	if err := c.measure(places); err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var got results
	if err := json.Unmarshal(b, &got); err != nil {
		t.Fatal(err)
	}
	if len(got.Rates) != 4 || len(got.Processor) != 4 || len(got.Switches) != 4 {
		t.Errorf("%d, %d and %d rows, want create, stat, rename and unlink", len(got.Rates), len(got.Processor), len(got.Switches))
	}
	for _, row := range got.Rates {
		if len(row.Runs["first"]) != 1 || len(row.Runs["second"]) != 1 || row.Ratios["second"].Median <= 0 {
			t.Errorf("%+v", row)
		}
	}
	for _, p := range places {
		if left, err := os.ReadDir(p.dir); err != nil || len(left) > 0 {
			t.Errorf("%s still has %v, %v", p.name, left, err)
		}
	}
}

// TestMissingProgram has no sqlite3, which costs only its own rows.
func TestMissingProgram(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	if err := findSQLite(); err == nil || !strings.Contains(err.Error(), "install sqlite3") {
		t.Errorf("%v, want what to install", err)
	}
	file := filepath.Join(t.TempDir(), "figures.json")
	c := config{runs: 1, rows: regexp.MustCompile("^(SQLite|names)$"), cold: "true", file: file}
	if err := c.measure([]place{{"only", t.TempDir()}}); err != nil {
		t.Fatal(err)
	}
	if b, err := os.ReadFile(file); err != nil || strings.Contains(string(b), "SQLite") || !strings.Contains(string(b), "rename") {
		t.Errorf("%s, %v; want the rows of names alone", b, err)
	}
}

// TestRatios has one place twice as good as another, by a rate and by a time.
func TestRatios(t *testing.T) {
	places := []place{{"good", ""}, {"bad", ""}, {"absent", ""}, {"free", ""}}
	for _, f := range []figures{
		{Runs: map[string][]float64{"good": {20, 40, 30}, "bad": {10, 10, 15}, "free": {0}}},
		{Less: true, Runs: map[string][]float64{"good": {10, 10, 15}, "bad": {20, 40, 30}, "free": {0}}},
	} {
		f.computeRatios(places)
		if want := (ratio{Median: 3, Least: 2, Most: 4}); len(f.Ratios) != 1 || f.Ratios["bad"] != want {
			t.Errorf("less is better: %v; %v, want %v of bad alone", f.Less, f.Ratios, want)
		}
	}
}

// TestHangingServer needs a process that can be stopped, and finds it going on afterwards.
func TestHangingServer(t *testing.T) {
	server := exec.Command("sleep", "60")
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = server.Process.Kill(); _ = server.Wait() }()
	r := &run{place: place{"several", t.TempDir()}, config: config{cold: "true", serverCommand: fmt.Sprintf("[ $1 != several ] || echo %d", server.Process.Pid)},
		all: &results{}}
	if !r.hasServers() {
		t.Fatal("no server found")
	}
	if err := r.measureGroup(group{run: measureHangingServer}); err != nil {
		t.Fatal(err)
	}
	if len(r.all.Rates) != 6 {
		t.Errorf("%d rows, want rate, p50 and p99 twice", len(r.all.Rates))
	}
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", server.Process.Pid))
	if err != nil || strings.Fields(string(stat))[2] == "T" {
		t.Errorf("the server still hangs: %s, %v", stat, err)
	}
	r.place.name = "one"
	if r.hasServers() {
		t.Error("found a server where there is none")
	}
}
