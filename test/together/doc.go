// Package together tests all features at once, in a cluster of real processes: three masters, four
// chunkservers and two mounts. The second mount is far, and for every third seed the first one,
// too: it lies behind a delay line, has no local chunkserver, and so prefetches and keeps a disk
// cache (distance_test.go). Each chunkserver has three disks, of which one is fast and nearly full,
// so replicas move all the time. Servers restart with their disks in another order, and in a soak
// with one of them away (disks_test.go).
//
// A further volume has two such mounts, programs and a model of its own, and most actions choose
// between the two volumes. A third volume is created and destroyed meanwhile, and fills the disks
// once (further_test.go).
//
// Programs write, sync, rename, copy, remove and read files in and outside projects
// (programs_test.go). A model has the exact content of each file and snapshot (model_test.go). Most
// of the time each program has bytes that it has not synced yet, so that every event meets some.
//
// These programs get a signal every 100 ms, with SA_RESTART if the seed is even. Package os hides
// most EINTR from them, so each volume has four further programs, which get such signals and make
// their system calls themselves (test/harness/signals).
//
// In each volume, both mounts also make series of changes in one directory, so that its write lease
// rotates (series_test.go). They compete for names with O_EXCL, append to a log that both keep
// open, rename files, and remove files that the other mount has open and then reads.
//
// Each volume also has a copier: a machine that has joined, and has no mount (copier_test.go). It
// puts and gets trees all the time, and changes files through SFTP. In a soak, some puts are
// killed. Each file must then be old or new, and a later put must remove the drafts.
//
// The leader takes a recent snapshot every three seconds, and keeps ten.
//
// The content is a mixture of text, zeros and random bytes. The seed decides whether compression is
// off, on, or changes in volumes and projects (compression_test.go).
//
// Meanwhile an administrator takes the actions of one table in a random order (actions_test.go).
// Every new feature adds its commands to that table. The administrator stays within the documented
// limits: a chunk wants two replicas or more, and only one machine is away at a time. The actions
// are in volume_test.go, servers_test.go, machine_test.go and restore_test.go. Only an action of
// offsite_test.go loses more, right after an offsite copy.
//
// From one action on, a master is a standby. After each restore, two of the replaced masters start
// again, and must stop (standby_test.go).
//
// In a soak, the administrator also makes mistakes (mistakes_test.go). A chunkserver is sent to the
// trial of a backup, which must refuse it. An older backup is restored before the right one.
//
// In a soak, an invited laptop has a further mount for three actions. Its stores through mappings
// wait on full disks, it ends while it is cut off (unsent_test.go), and it sleeps with locks
// (locks_test.go). Only these actions may put files into lost+found, and they remove it. The first
// two check each file there.
//
// The test checks four things:
//
//   - Every file and snapshot matches the model: while the programs work, after a restore, and at
//     the end through a new mount (model_test.go).
//   - Bytes have their wanted copies on the disks when fsync returns, if enough servers run
//     (copies_test.go).
//   - The status says HEALTHY only if all servers run and the chunks have their copies. Each
//     command that it advises succeeds (status_test.go). It reports a damaged file of the offsite
//     destination after the next run and check.
//   - The disks are empty after everything is deleted (together_test.go).
//
// A machine that stalls makes the leader doubt healthy servers. The test notes each stall, and
// counts no copies for a while after it.
//
// By default the administrator takes each action once, except for the slow ones. scripts/soak
// together takes them all, and starts a new cluster for each seed. A failure prints the seed and
// the actions so far. The seed decides the actions, but not what the programs do meanwhile, so a
// failing seed may need several runs. LCFS_TEST_ACTIONS=REGEXP chooses actions by their names.
//
// TestCounting has a cluster of its own (locks_test.go). Processes in three mounts count under
// flock, fcntl and SQLite (counter_test.go), while mounts sleep and are taken over, and leaders
// die. No two steps may be told that they have stored the same number (counts_test.go). In each nap
// some locks are lost, and others may come back; the test counts both. scripts/soak counting runs
// it for longer.
package together
