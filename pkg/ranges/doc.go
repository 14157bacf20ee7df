// Package ranges is an interval map: disjoint runs of int64 offsets, each with a value. Dirty
// ranges of files, extents and byte-range locks are such maps.
//
// A map is a sorted slice: look-ups are binary searches, and changes shift the later runs. That is
// fastest for up to some thousand runs, and the package's users stay within that number. The
// package has no locks and no goroutines.
package ranges
