// Package ageing tests that a used volume stays small and fast, and that its upkeep stays cheap.
// Upkeep is the work that reseals bytes: compaction, the merging of small chunks, and the joining
// of small extents.
//
// The tests run in virtual time, on a local volume or on a cluster in the test's process. They
// count the bytes and files on each chunkserver's disk, or its requests, and compare all content
// with a model. They know the product's rules only by these effects.
//
// TestWeeks is the long run of 'scripts/soak ageing'. It logs a line of figures for each week, and
// reads these variables:
//
//	LCFS_TEST_WEEKS    weeks of work (2); from 12 on, the use of the disk must have levelled off
//	LCFS_TEST_SERVERS  chunkservers, each with all chunks (1); 0 means a local volume
//	LCFS_TEST_RECENT   recent snapshots that the schedule keeps (the product's default)
//
// An hour's work comes in one minute. So the default's 60 recent snapshots keep 60 hours of work,
// which all count as needed. A volume that changes each minute needs less, as with the value 2.
package ageing
