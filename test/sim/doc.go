// Package sim runs a whole cluster in one process and in virtual time. Programs work in the
// cluster's mounts while the simulation injects faults. The simulation then checks that no durable
// data is lost.
//
// Masters, chunkservers and mounts run the real code; the mounts have no kernel. Their network is
// test/harness/memnet, because virtual time passes only while every goroutine waits for another
// goroutine of the process. Their disks are directories of test/harness/lossfs, so that the disks
// can lose power. A killed process really runs on for a moment, but without a network and on an
// abandoned disk. Its successor gets a copy of the disk as of the kill (process.go).
//
// A simulation has rounds. In each round, programs of test/harness/workload work in their own
// directories and on a few shared names. Meanwhile faults.go injects faults: processes die, lose
// power or are cut off, messages arrive late, disks rot, and one of three masters comes back with
// old data (returned.go). Then all faults end, and the simulation compares the files with the
// programs' models. Next, every chunk must have all its replicas intact on disk, and all masters
// must have the same state. After the rounds, a lone master comes back with old data
// (oldmaster.go). At the end the simulation removes all files, and no data may be left on any disk.
//
// Two or all of three masters also restart at one another's addresses, while late messages and
// connection attempts are under way (addresses.go). After the round, the status must show each
// master at its new address.
//
// Sometimes a program takes a snapshot and waits for it. For as long as the snapshot exists, it
// must show exactly the content that the program's directory had (snapshots.go). The simulation
// deletes some snapshots after each round, and all of them at the end.
//
// Some clusters use erasure coding (coding.go). Their chunks become shards and whole replicas again
// while the faults go on, and the setting changes often. Further faults aim at the steps of a
// conversion, fill a disk or replace it (codingfaults.go). Servers are drained, and the number of
// replicas changes. After each round, every chunk must come to rest in its wanted form, with no
// other files on any disk (codingrest.go). At the end a lone master forgets some conversions.
//
// In those clusters and the plain ones, each chunkserver has a fast disk and one or two others. The
// disks seem so full that every closed replica moves. The moves of a round's victims wait halfway,
// so that erasures, conversions and kills meet them (moves.go).
//
// The seed also decides whether compression is off, on, or changes during the faults
// (compression.go). Unless it is off, the programs mix text and zeros into their random bytes.
//
// With every third seed, the programs work in a further volume. Without coding, other volumes are
// in use beside it (volumes.go). Their mounts die, change their keys and hold removed files open.
// One volume is always at its quota, and the operator destroys it during the faults of a round.
//
// Histories (histories_test.go) are another kind of round. All mounts work on a few names at once,
// and a checker decides whether the results of the calls are linearizable. These rounds simulate
// the kernel's dentry cache (system.go).
//
// Projects (projects.go) are a third kind. Mounts work near the quotas of nested projects, and a
// model judges each EDQUOT and EXDEV (tenant.go). After each round, the totals must equal a count
// of all files (count.go). Then all mounts fill one project at once (fill.go).
//
// Trees (trees_test.go) are a fourth kind. Near and far mounts walk and rewrite one tree, so that
// faults meet the prefetch of rows and leases. No mount may read an outdated name or size.
//
// In edits_test.go, one machine changes, compacts and reseals the files of another. The masters
// must have edits for exactly the changes, as long as there is a snapshot.
//
// In locks_test.go, programs change files under locks, while one holder after another is cut off.
// No change of a holder may take effect once the next holder has got the lock, and no call that
// begins then may succeed. A lock that nobody wanted must come back, unless a master has restarted.
//
// In sites_test.go, the main site burns under writers, and a restore of the standby takes over. The
// successor must have every file that was synced a second before the fire. The main site then comes
// back in one of several ways (sites_return_test.go). Its masters must confirm no write if they can
// reach the successor, refuse the successor's members if they cannot, and stay stopped for good.
// Before the fire, some seeds restore a backup beside the working masters, at the standby's address
// or on a spare machine (sites_mistake_test.go). That master must never take a chunkserver.
//
// In backups_test.go, the operator restores several backups in a wrong order, and works with some
// of them. Each restore must give all files of its backup, with what the quarantines hold.
//
// A seed determines all random choices, but not the order in which goroutines run. So a failing
// seed may need several runs to fail again.
package sim
