package sharing

import (
	"fmt"
	"os"
	"path/filepath"
	"time"
)

const (
	workers = 4       // mounts that work, from number 0 on
	visitor = workers // the number of the mount that has no part in a load

	// Mounts is the number of mounts that the rows need.
	Mounts = workers + 1
)

// Config says where and for how long the rows run.
type Config struct {
	Mounts   [Mounts]string // the top of the volume, in each mount
	Duration time.Duration  // of a phase that has no fixed amount of work
	// MaxOperations limits the operations of each mount in a phase, for tests; 0 = no limit.
	MaxOperations int
	// CacheTime is the time after which a filesystem's caches give no more stale answers.
	CacheTime time.Duration
	// Meter runs each phase, and may note its costs. The phase returns how much it has done.
	Meter func(name, unit string, phase func() (amount float64)) error
}

// Figure is one result of a row.
type Figure struct {
	Name, Unit string
	Value      float64
	Less       bool // less is better
	InMean     bool // the figure is one of the rates whose geometric mean sums up all rows
	Answers    Answers
}

// Row is a load.
type Row struct {
	Name          string
	measure       func(*run)
	isOutsideMean bool
}

// Rows has all loads, in the order in which they run.
var Rows = []Row{
	{Name: "ior-easy", measure: iorShape{piece: mib, pieces: 256}.measure},
	{Name: "ior-hard", measure: iorShape{piece: 47008, pieces: 5000, sharesFile: true}.measure},
	{Name: "mdtest-easy", measure: mdtestShape{}.measure},
	{Name: "mdtest-hard", measure: mdtestShape{size: 3901, sharesDirectory: true}.measure},
	{Name: "results", measure: resultsShape{size: smallFile}.measure},
	{Name: "results-slow", measure: resultsShape{size: smallFile, rest: 10 * time.Millisecond}.measure},
	{Name: "results-1m", measure: resultsShape{size: mib}.measure},
	{Name: "results-held", measure: resultsShape{size: smallFile, holdsLog: true}.measure},
	{Name: "visit", measure: measureVisit},
	{Name: "queue", measure: measureQueue},
	{Name: "append", measure: appendShape{}.measure},
	{Name: "append-held", measure: appendShape{holdsLog: true}.measure},
	{Name: "watched", measure: measureWatched},
	{Name: "handover", measure: measureHandover},
	{Name: "readback", measure: measureReadback},
	{Name: "awake", measure: measureAwake},
	{Name: "coherent", measure: measureCoherent, isOutsideMean: true},
	{Name: "update", measure: measureUpdate, isOutsideMean: true},
}

// run is one run of a row.
type run struct {
	Config
	row     Row
	dir     string // the name of the row's directory
	figures []*Figure
	err     error // the first failure outside the load; no further phase runs
}

// Measure runs the row once, and removes its files. The figures are valid also beside an error.
func (row Row) Measure(c Config) ([]*Figure, error) {
	dir, err := os.MkdirTemp(c.Mounts[0], row.Name+"-")
	if err != nil {
		return nil, err
	}
	r := &run{Config: c, row: row, dir: filepath.Base(dir)}
	row.measure(r)
	if os.RemoveAll(dir) != nil { // the mount may have listed stale names
		time.Sleep(c.CacheTime)
		r.must(os.RemoveAll(dir))
	}
	return r.figures, r.err
}

// must ends the row if a step outside its load has failed.
func (r *run) must(err error) {
	if r.err == nil {
		r.err = err
	}
}

// path returns the path of a name in the row's directory, through a mount.
func (r *run) path(mount int, name string) string {
	return filepath.Join(r.Mounts[mount], r.dir, name)
}

// limitOperations returns the number of operations that a mount makes in place of n.
func (r *run) limitOperations(n int) int {
	if r.MaxOperations > 0 {
		return min(n, r.MaxOperations)
	}
	return n
}

// nameItem returns the name of a mount's file, piece or line number i.
func nameItem(mount, i int) string { return fmt.Sprint(mount, "-", i) }
