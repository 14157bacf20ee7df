// Command sizes chooses the tests of a run by the table test/sizes/table.txt. Each top-level test
// has one of three sizes:
//
//	commit  scripts/test runs the test, and so do the two larger runs
//	gate    .ci/run runs the test, through scripts/test --gate
//	suites  only scripts/soak suites runs the test, through scripts/test --all
//
// A test below the folder test has the size suites, and any other test has the size commit, unless
// the table says otherwise. So a new test with real processes does not make the gate longer.
//
//	sizes ROOT tests SIZE          prints the folder and the name of each test of a size
//	sizes ROOT packages SIZE       prints each package with such a test, and its kind
//	sizes ROOT run SIZE PROGRAM…   runs these tests of a test program, for 'go test -exec'
//
// ROOT is the root of the tree. The packages come in the order of the table, and then by name.
//
// A package of the kind "plain" needs no 'go test -exec', so Go can keep its result: all its tests
// have the size, and they neither mount nor start a process. Any other package has the kind
// "isolated". The kind is a guess from the tests' sources; .ci/run uses no kept result.
//
// Each command fails if the table names a package or a test that is not there, so a renamed test
// cannot leave the gate unnoticed. The commands read the sources and ignore build tags, because the
// TestMain of some packages starts a cluster.
package main
