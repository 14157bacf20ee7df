#!/usr/bin/env bash
# usage: test/cluster/store-release.sh COMMIT
#
# Runs a small cluster and a local volume with the lcfs of a released commit, and keeps what they
# have written for the tests. Needs root.
#
#   fs/testdata/cluster-COMMIT.tar.zst             the directories of the servers and of a mount
#   fs/testdata/local-COMMIT.tar.zst               a local volume that has crashed with records in its sync log
#   master/internal/state/testdata/released/FORMAT-COMMIT.*   the masters' store, and its raft snapshot
#   test/offsite/testdata/stored-COMMIT            an offsite copy, and the recovery copy of the key
#
# The cluster has its own host name, network and /mnt, so the stores say nothing of this machine.

set -euo pipefail

# start_server NAME ARGS… runs lcfs ARGS… in the background, and waits until it serves.
start_server() {
  lcfs "${@:2}" >"$1.log" 2>&1 &
  echo $! >"$1.pid"
  timeout 60 sh -c "until grep -qE '^(ready|mounted at )' $1.log; do sleep 0.1; done" || { cat "$1.log" && false; }
}

stop_server() {
  kill "$(cat "$1.pid")"
  wait "$(cat "$1.pid")"
}

# await_recent TEXT waits until a recent snapshot has the file team/minute with that text.
await_recent() {
  echo "$1" >team/minute
  lcfs sync team
  timeout 60 sh -c "until grep -qsx $1 team/.snapshots/.recent-*/minute; do sleep 0.2; done"
}

# write_synced FILE OFFSET TEXT overwrites a part of FILE, and syncs it.
write_synced() {
  printf %s "$3" | dd of="$1" seek="$2" oflag=seek_bytes conv=notrunc,fsync status=none
}

# write_local_store OUT kills a local volume whose last writes are only in its sync log.
write_local_store() {
  local holder
  export LCFS_DATA_DIR=/mnt/local/data LCFS_STATE_DIR=/mnt/local-keys
  ip link set lo up
  mkdir local own
  start_server local mount -f own
  lcfs project create own/logs --quota 1G
  timeout 60 sh -c 'until lcfs project set own/logs --compress on; do sleep 0.5; done'
  seq 1000 >own/table
  seq -f 'line %g of a log that shrinks well' 100 >own/logs/journal
  echo first >own/first
  lcfs sync own
  for _ in {1..100}; do # the first syncs create the log
    grep -q sync-log local/data/master/VERSION && break
    write_synced own/first 0 first
    sleep 0.1
  done
  lcfs sync own

  # A checkpoint would come after 5 s.
  write_synced own/table 0 AAAA
  write_synced own/table 2 BBBB # the order of the records counts
  seq -f 'line %g of a log that shrinks well' 101 400 |
    dd of=own/logs/journal bs=1M iflag=fullblock oflag=append conv=notrunc,fsync status=none
  holder=$(cat local.pid)
  # shellcheck disable=SC2046
  kill -KILL "$holder" $(pgrep -P "$holder")
  wait "$holder" || true
  umount -l own

  mv "$(dirname local-keys/*/volume.key)" local/keys
  date -u +%FT%TZ >local/time
  cp -a local "$1"
}

# write_stores OUT runs in the new namespaces.
write_stores() {
  local holder chunkserver=(chunkserver --listen 127.0.0.1:9410 --gossip '' --http '' --disk /mnt/store/disk)
  hostname a
  ip link set lo up
  mount -t tmpfs none /run
  mount -t tmpfs none /mnt
  cd /mnt
  mkdir -p store/fast team
  mount -t tmpfs none store/fast
  touch lcfs.toml
  unset "${!LCFS_@}"
  export LCFS_CONFIG=/mnt/lcfs.toml LCFS_DATA_DIR=/mnt/store/master LCFS_STATE_DIR=/mnt/keys

  LCFS_TEST_MINUTE=2s start_server master master --init --id master-1 --replicas 1 --listen 127.0.0.1:9400 \
    --gossip '' --http '' --snapshot-bytes 1048576
  lcfs token create --role chunkserver >token
  start_server chunkserver "${chunkserver[@]}" --id chunkserver-1 --join @token
  lcfs token create --role client >token
  start_server mount mount -f --join @token team
  echo passphrase | lcfs key recovery --bare >recovery.txt

  # The first chunks lie on the slow disk.
  lcfs project create team/scratch --snapshots off --quota 1G
  lcfs project create team/logs --quota 1G
  timeout 60 sh -c 'until lcfs project set team/logs --compress on; do sleep 0.5; done'
  seq 2000 >team/scratch/numbers
  seq 1000 >team/deleted
  seq 1000 >team/draft
  ln -s scratch/numbers team/link
  seq -f 'line %g of a log that shrinks well' 5000 >team/logs/slow
  mkdir team/empty
  touch team/empty/{1..12}
  lcfs sync team
  lcfs snapshot create before
  lcfs key rotate
  lcfs umount team
  wait "$(cat mount.pid)"

  stop_server chunkserver
  start_server chunkserver "${chunkserver[@]}" --fast-disk /mnt/store/fast
  start_server mount mount -f --master 127.0.0.1:9400 team
  seq -f 'line %g of a log that shrinks well' 6000 >team/logs/fast
  printf LINE | dd of=team/logs/slow conv=notrunc status=none # cuts a compressed extent
  rm team/deleted
  echo after >team/new
  touch -d 2020-01-01T00:00:00Z team/empty/1
  chmod 600 team/empty/2

  # Recent snapshots keep two versions of a removed file. A clean-up takes its snapshot, too.
  await_recent first
  await_recent second
  rm team/minute
  echo aside >team/aside.until-2020-01-01_00.00.00
  lcfs clean-up --discard --yes team
  lcfs sync team
  lcfs offsite run /mnt/destination
  lcfs status || true

  # The mount loses its network, and ends with unsent changes.
  cat team/draft >/dev/null
  timeout 60 sh -c 'until lcfs status | grep -q "works alone"; do sleep 0.5; done'
  touch team/lease
  ls -l team team/logs >/dev/null
  ip link set lo down
  seq 1001 1500 >>team/draft
  seq 700 >team/logs/unsent
  mv team/new team/renamed
  holder=$(cat mount.pid)
  kill "$holder"
  timeout 60 sh -c 'until ls keys/*/unsent 2>/dev/null | grep -E "^[0-9a-f]+$"; do sleep 0.2; done'
  # shellcheck disable=SC2046
  kill -KILL "$holder" $(pgrep -P "$holder") # they would try for five minutes
  stop_server chunkserver
  stop_server master

  mv "$(dirname keys/*/volume.key)" store/keys
  date -u +%FT%TZ >store/time
  cp -a store destination recovery.txt "$1"
  write_local_store "$1"
}

if [ "${1-}" = --inside ]; then
  write_stores "$2"
  exit
fi

. "$(dirname "$0")/../../scripts/lib.sh"
case ${1:--h} in -h | --help) usage; exit ;; esac
commit=$1
stored=$root/test/offsite/testdata/stored-$commit
[ ! -e "$stored" ] || die "$commit has its stores, and a released store never changes"
need ip=iproute2 pgrep=procps unshare=util-linux zstd=zstd
need_go
program=$(lcfs_release "$commit")
work=$(mktemp -d)
at_end 'rm -rf "$work"'
PATH=${program%/*}:$PATH unshare --mount --uts --net --pid --fork --kill-child --mount-proc bash "$0" --inside "$work"

# No command writes a raft snapshot on request, so the sources of the commit do.
mkdir -p "$work/tree/master/snapshot" "$work/state"
git -C "$root" archive "$commit" | tar -x -C "$work/tree"
cat >"$work/tree/master/snapshot/main.go" <<'END'
package main

import (
	"log/slog"
	"os"

	"lcfs/master/internal/state"
)

func main() {
	m, err := state.Open(state.Config{Dir: os.Args[1], Log: slog.Default()})
	if err != nil {
		panic(err)
	}
	s, err := m.Snapshot()
	if err == nil {
		err = s.Stream(os.Stdout)
	}
	if err != nil {
		panic(err)
	}
}
END
format=$(sed -n 's/^.*[a-z]Format *= \([0-9]*\).*/\1/p' "$work/tree/master/internal/state/machine_totals.go" | sort -n | tail -n 1)
state=$root/master/internal/state/testdata/released/$format-$commit
cp "$work/store/master/state.db" "$work/state"
go run -C "$work/tree" ./master/snapshot "$work/state" >"$state.snapshot"
zstd -q -19 <"$work/store/master/state.db" >"$state.db.zst"

pack() { tar -C "$work/$1" --numeric-owner --sort=name -c . | zstd -q -19 >"$root/fs/testdata/$2-$commit.tar.zst"; }
pack store cluster
pack local local

mkdir "$stored"
cp -r "$work/destination" "$work/recovery.txt" "$stored"
