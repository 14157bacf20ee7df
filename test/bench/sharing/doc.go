// Package sharing has the loads of scripts/bench --sharing, in which several mounts of one
// filesystem share directories and files. docs/internals/benchmarks.md describes the rows.
//
// A row (rows.go) runs in a new directory at the top of the volume, and has one or more timed
// phases (phase.go). In a phase, each task works through one mount, in a goroutine of its own
// (worker.go). Four mounts work. The fifth one visits, and verifies the results.
//
// A call that fails does not end its row. It counts as a wrong answer (answers.go), so that a
// filesystem with faults still gets its figures, and the table shows the faults beside them.
//
// The package mounts nothing and keeps no results; test/bench does the latter, and scripts/bench
// the former.
package sharing
