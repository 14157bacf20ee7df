# shellcheck shell=bash
# Shared by the benchmarks, which source it. It sets up "places": filesystems to measure, all on this machine and its disk.
# NAME is one of
#
#   alone        lcfs mount with its own cluster, one replica        local       the disk itself
#   lcfs         a cluster of separate processes, mounted once       nullfs      a FUSE filesystem that keeps nothing (test/bench/nullfs)
#   gocryptfs, moosefs, glusterfs                                    as Debian packages them, with their defaults
#
# place_up NAME [SERVERS COPIES] mounts the place at $dir/NAME/mnt, with its data in $dir/NAME. Each place has a function NAME_start,
# NAME_mount or both. NAME_mount runs again for a cold mount.
#
# VERSION/alone and VERSION/lcfs are places, too, if their functions are called through place_call. VERSION is a commit that
# version_build has built, or any other name for a second instance of the current version. Later versions of lcfs source this file
# from earlier commits, so place_up, place_cold and places_down must keep their names and arguments.

# places_begin creates $dir, and removes all places when the script ends or is interrupted.
places_begin() {
  export dir net ip=10.77.0.1
  dir=$(mktemp -d "${TMPDIR:-/tmp}/lcfs-bench-XXXXXX")
  net=lcfs-bench-${dir##*-}
  at_end 'places_down; rm -rf --one-file-system "$dir"'
}

# version_build COMMIT builds that version of lcfs in a folder that places_down leaves alone.
version_build() {
  local tree=$dir/.$1
  mkdir "$tree"
  git -C "$root" archive "$1" | tar -x -C "$tree"
  [ -e "$tree/scripts/places.sh" ] || cp "$root/scripts/places.sh" "$tree/scripts"
  "$tree/scripts/build" >"$dir/log" 2>&1 || die "$1 does not build: $(tail -n 5 "$dir/log"); compare with a commit that does"
}

# place_call FUNCTION NAME calls a function of this file for a place. For VERSION/NAME it calls the function of that version.
place_call() {
  if [[ $2 != */* ]]; then
    "$1" "$2"
    return
  fi
  (
    tree=$dir/.${2%%/*}
    dir=$dir/${2%%/*} net=$net-${2%%/*} measuring=''
    if [ -d "$tree" ]; then
      . "$tree/scripts/lib.sh"
      . "$tree/scripts/places.sh"
    fi
    "$1" "${2#*/}"
  )
}

place_up() {
  mkdir -p "$dir/$1/mnt"
  if declare -F "$1_start" >/dev/null; then "$1_start" "$dir/$1" "${@:2}"; fi
  if declare -F "$1_mount" >/dev/null; then "$1_mount" "$dir/$1"; fi
}

# place_cold NAME remounts the place and drops the kernel's caches.
place_cold() {
  if declare -F "$1_mount" >/dev/null; then
    place_unmount "$1"
    "$1_mount" "$dir/$1"
  fi
  sync
  echo 3 >/proc/sys/vm/drop_caches
}

place_unmount() {
  case $1 in
    alone | lcfs) "$root/bin/lcfs" umount "$dir/$1/mnt" ;;
    *) umount "$dir/$1/mnt" ;;
  esac
}

# places_down stops the command that 'measure' runs, then stops all places and removes their data.
places_down() {
  local at
  if [ -n "${measuring:-}" ]; then
    kill -- "-$measuring" 2>/dev/null || true
    while kill -0 -- "-$measuring" 2>/dev/null; do sleep 0.05; done
  fi
  for at in "$dir"/*/*/mnt; do
    [ ! -d "$at" ] || place_call places_down "$(basename "${at%/*/mnt}")/" || true
  done
  for at in "$dir"/*/mnt; do
    ! mountpoint -q "$at" || place_unmount "$(basename "${at%/mnt}")" || umount -l "$at"
  done
  [ ! -d "$dir/lcfs/run" ] || "$root/scripts/cluster-down" --dir "$dir/lcfs" || true
  if [ -e "/run/netns/$net" ]; then
    while [ -n "$(ip netns pids "$net")" ]; do
      ip netns pids "$net" | xargs -r kill -9 2>/dev/null || true
      sleep 0.05
    done
    ip netns del "$net"
  fi
  rm -rf --one-file-system "${dir:?}"/*/
}

# measure COMMAND… runs COMMAND so that an interrupt reaches the script, which can then stop COMMAND and its children.
measure() {
  setsid "$@" &
  measuring=$!
  wait "$measuring"
  measuring=''
}

alone_start() { need_lcfs; }

# An lcfs that is measured takes nothing from the machine's configuration.
alone_mount() {
  env -i PATH="$PATH" HOME="$1" LCFS_CONFIG=/dev/null "$root/bin/lcfs" mount --replicas 1 --data-dir "$1/data" --state-dir "$1/state" \
    "$1/mnt" 2>"$1/log" || die "$(cat "$1/log")"
}

lcfs_start() {
  "$root/scripts/cluster-up" --dir "$1" --masters 1 --chunkservers "${2:-3}" --replicas "${3:-2}" --mount "$1/mnt"
}

lcfs_mount() { "$root/scripts/cluster-up" --dir "$1"; }

local_start() { :; }

nullfs_start() {
  (cd "$root" && go build -o "$1/" ./test/bench/nullfs)
  "$1/nullfs" "$1/mnt" 2>"$1/log" &
  until grep -q ready "$1/log"; do sleep 0.05; done
}

gocryptfs_start() {
  need gocryptfs=gocryptfs
  mkdir "$1/cipher"
  gocryptfs -q -init -extpass 'echo benchmark' "$1/cipher" >/dev/null
}

# The background process must not inherit the output: a caller that reads the output to its end would wait for ever.
gocryptfs_mount() { gocryptfs -q -nosyslog -extpass 'echo benchmark' "$1/cipher" "$1/mnt" >"$1/log" 2>&1; }

# apart COMMAND… runs it in a network of its own whose one machine, $ip, is this one, for servers that take no loopback address.
# ('ip netns exec' would hide the mounts.)
apart() {
  if [ ! -e "/run/netns/$net" ]; then
    ip netns add "$net"
    ip -n "$net" link set lo up
    ip -n "$net" address add "$ip/32" dev lo
  fi
  nsenter --net="/run/netns/$net" "$@"
}

need_moosefs() {
  need mfsmaster=moosefs-master mfschunkserver=moosefs-chunkserver mfsmount=moosefs-client mfscli=moosefs-cli ip=iproute2
}

moosefs_start() {
  need_moosefs
  local n servers=${2:-3}
  mkdir "$1/master"
  cp /var/lib/mfs/metadata.mfs.empty "$1/master/metadata.mfs"
  echo '* / rw,alldirs,maproot=0' >"$1/master/exports"
  printf '%s\n' "WORKING_USER = root" "WORKING_GROUP = root" "DATA_PATH = $1/master" "EXPORTS_FILENAME = $1/master/exports" \
    "MATOML_LISTEN_HOST = $ip" "MATOCS_LISTEN_HOST = $ip" "MATOCL_LISTEN_HOST = $ip" >"$1/master/cfg"
  apart mfsmaster -c "$1/master/cfg" start >"$1/master/log" 2>&1
  for n in $(seq "$servers"); do
    mkdir -p "$1/$n/disk"
    echo "$1/$n/disk" >"$1/$n/hdd"
    printf '%s\n' "WORKING_USER = root" "WORKING_GROUP = root" "DATA_PATH = $1/$n" "HDD_CONF_FILENAME = $1/$n/hdd" \
      "MASTER_HOST = $ip" "CSSERV_LISTEN_HOST = $ip" "CSSERV_LISTEN_PORT = $((9430 + n))" >"$1/$n/cfg"
    apart mfschunkserver -c "$1/$n/cfg" start >"$1/$n/log" 2>&1
  done
  until [ "$(apart mfscli -H "$ip" -SCS -ns: 2>/dev/null | grep -c ":943[0-9]:")" = "$servers" ]; do sleep 0.2; done
  moosefs_mount "$1"
  apart mfssetgoal "${3:-2}" "$1/mnt" >/dev/null
  umount "$1/mnt"
}

moosefs_mount() { apart mfsmount -H "$ip" "$1/mnt" >/dev/null 2>&1; }

# glusterfs_start uses one brick for each copy, and nothing of a glusterd that the machine may have.
glusterfs_start() {
  need glusterd=glusterfs-server glusterfs=glusterfs-client ip=iproute2
  local bricks=() n gluster=(apart gluster --mode=script "--glusterd-sock=$1/socket")
  for n in $(seq "${3:-2}"); do
    mkdir "$1/brick$n"
    bricks+=("$ip:$1/brick$n")
  done
  mkdir "$1/glusterd" "$1/run"
  printf '%s\n' "volume management" "type mgmt/glusterd" "option working-directory $1/glusterd" "option run-directory $1/run" \
    "option glusterd-sockfile $1/socket" "option transport-type socket" "option transport.socket.listen-port 24007" end-volume >"$1/vol"
  apart glusterd -f "$1/vol" -p "$1/pid" -l "$1/log"
  until "${gluster[@]}" volume list >/dev/null 2>&1; do sleep 0.2; done
  "${gluster[@]}" volume create bench replica "${3:-2}" "${bricks[@]}" force >/dev/null
  "${gluster[@]}" volume start bench >/dev/null
}

glusterfs_mount() { apart glusterfs -l "$1/log" --volfile-server="$ip" --volfile-id=bench "$1/mnt"; }

# place_server NAME prints the process id of one of its chunkservers, if it has several.
place_server() {
  case $1 in
    lcfs) cat "$dir/lcfs/run/chunkserver-1.pid" ;;
    moosefs) cat "$dir/moosefs/1/.mfschunkserver.lock" ;;
  esac
}
