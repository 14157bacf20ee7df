// Command bench compares the speed of directories. It runs each group of file operations in every
// directory in turn, so that the machine's changing speed affects all directories alike. It prints
// the medians and their ratios, also for the whole machine's processor time and context switches,
// and writes all figures as JSON.
//
//	bench [FLAG]… NAME=DIR NAME=DIR…
//
// A ratio says how many times as good the first directory is as another one. scripts/bench passes
// lcfs first and the null filesystem (test/bench/nullfs) last. With -versions, the second directory
// is another instance of lcfs and the third an earlier version; bench then says which rows got
// slower.
//
//	bench -line 20ms,100Mbit [FLAG]… NAME=PROGRAM…
//
// With -line, bench starts the filesystems itself, and measures the rows of test/distance
// (line.go). PROGRAM is the path of an lcfs, or moosefs. Without any, bench only checks its flags.
// -compress NAME turns compression on in that filesystem.
//
//	bench -sharing [FLAG]… NAME=DIR…
//
// With -sharing, bench measures the rows of test/bench/sharing (sharing.go). Each DIR has five
// mounts of one filesystem, as 0/mnt to 4/mnt. Without any DIR, bench only checks its flags. The
// tables also have counts (counts.go), and mark wrong and stale answers (answers.go).
//
//	bench -report [-chart SVG] [-only REGEXP] FILE…
//
// With -report, bench measures nothing. It reads the JSON files of earlier runs (record.go), prints
// the Markdown table of docs/internals/benchmarks.md (report.go), and draws that table (chart.go).
package main
