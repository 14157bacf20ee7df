// Package crowd runs many processes in the same directories of real mounts. Each process compares
// the files that it sees with the changes that it has made. Other tests simulate the kernel, or run
// one program in a directory. This test uses the real kernel, so that the listings, look-ups and
// changes of many processes meet in its dentry cache.
//
// Workers (steps.go, namesteps.go) create their own files, directories and links, and replace,
// rename, map and remove them. They share directories that are too long to list in one request.
// Each worker has a model of its own names (model.go) and checks it after every step.
//
// Watchers only list, read, and run ls, find, du and tar. They check the facts that names and
// content carry (content.go). A name tells its owner, its file type, and whether it exists all the
// time. Each word of a file tells which worker wrote it, and at which position.
//
// TestTrouble runs the same in two mounts, and each worker alternates between them. Meanwhile
// servers are killed or briefly stopped, the mounts' processes are stopped, killed or replaced, and
// a third mount comes and goes. So these events meet a write lease that rotates. Programs may
// notice only the effects that docs/reference/semantics.md allows: written data must be synced or
// closed before another mount sees it, and a program that holds a file open may not see another
// mount's changes to the file.
//
// TestTwin runs workers that make each call in a mount and on ext4, and compare the results
// (package twin). TestChores runs a compile, git and SQLite beside a loop of chmod -R and rm -rf.
// TestUpkeep runs both in a volume with projects, snapshots, shards, new keys and takeovers.
//
// On a local filesystem TestCrowd must find no fault. The exception is tmpfs, which may list a name
// twice if the name is replaced during the listing.
//
//	LCFS_TEST_DIR=/var/tmp scripts/test -run=TestCrowd ./test/crowd
//
// LCFS_TEST_SEED chooses the operations but not their order across processes, so a failing seed may
// need several runs to fail again. LCFS_TEST_ROUNDS sets the number of seeds, which run one after
// another. scripts/soak runs the tests for longer: crowd, trouble, twin, chores and upkeep.
package crowd
