// Fill adds files, chunks, chunkservers and sessions to the state of a stopped master; see package
// statetest. The other masters of the cluster must join afterwards, or get a copy of state.db.
//
//	go run ./master/internal/state/statetest/fill -dir DIR -servers 1000 -chunks 10000000
//
// With -key, Fill creates files that mounts can use. These commands give a directory with ten
// million names in a minute or two:
//
//	lcfs mount --data-dir DATA --state-dir STATE MNT && lcfs umount MNT
//	go run ./master/internal/state/statetest/fill -dir DATA/master -key STATE/*/volume.key \
//		-files 10000000 -each 10000000
//	lcfs mount --data-dir DATA --state-dir STATE MNT && ls -f MNT/made/made-0
package main
