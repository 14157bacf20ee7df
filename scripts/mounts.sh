# shellcheck shell=bash
# scripts/bench sources this file after places.sh, for --sharing. It sets up the places lcfs, moosefs and glusterfs with five mounts
# each, at $dir/NAME/mounts/N/mnt. The servers run in the network $net, and the mounts in $net-mounts, so that no mount reads a
# server's files directly. Call mounts_up and mounts_counts through place_call.

# mounts_begin follows places_begin, and also removes the mounts when the script ends.
mounts_begin() { at_end 'mounts_down; places_down; rm -rf --one-file-system "$dir"'; }

# mounts_up NAME starts the servers of a place, and its mounts.
mounts_up() {
  local n at=$dir/$1
  mkdir -p "$at/mnt" # places_down finds a place by this directory
  [ -e "/run/netns/$net-mounts" ] || mounts_link
  if [ "$1" = lcfs ]; then
    mkdir "$at/run"
    echo "$ip" >"$at/run/ip"
    apart "$root/scripts/cluster-up" --dir "$at" --masters 1 --chunkservers 3 --replicas 2
  else
    "$1_start" "$at"
  fi
  for n in 0 1 2 3 4; do
    mkdir -p "$at/mounts/$n/mnt"
    if [ "$1" = lcfs ]; then
      net=$net-mounts mounts_join_lcfs "$at" "$at/mounts/$n"
    else
      net=$net-mounts "$1_mount" "$at/mounts/$n"
    fi
    mountpoint -q "$at/mounts/$n/mnt" || die "$1 has not mounted $at/mounts/$n/mnt"
  done
}

# mounts_link makes the network of the mounts, and its link to that of the servers.
mounts_link() {
  ip netns add "$net-mounts"
  apart ip link add servers type veth peer name mounts netns "$net-mounts"
  ip -n "$net" address add "$ip/24" dev servers
  ip -n "$net" link set servers up
  ip -n "$net-mounts" address add "${ip%.*}.2/24" dev mounts
  ip -n "$net-mounts" link set mounts up
  ip -n "$net-mounts" link set lo up
}

# mounts_join_lcfs CLUSTER DIR mounts at DIR/mnt. With its own state directory, the mount gets its own process and session.
mounts_join_lcfs() {
  cp -a "$1/state" "$2/state"
  apart env -i PATH="$PATH" HOME="$2" LCFS_CONFIG=/dev/null "$(grep ^LCFS_MASTER= "$1/env")" \
    "$root/bin/lcfs" mount --state-dir "$2/state" --cache-size 0 "$2/mnt" >"$2/log" 2>&1 || die "$(cat "$2/log")"
}

# mounts_counts NAME prints the counters of lcfs's leader, a number and a name on each line.
mounts_counts() {
  local port
  [ "$1" = lcfs ] || return 0
  set -o pipefail
  read -r _ port <"$dir/lcfs/run/address"
  apart curl --fail --silent --show-error --noproxy '*' "http://$ip:$((port + 5))/metrics" | awk '
    /^lcfs_master_get_seconds_count/ { reads += $NF }
    /^lcfs_master_command_seconds_count\{command="commit"/ { if (/outcome="done"/) commits += $NF; else refused += $NF }
    END { printf "%.0f read requests\n%.0f commits\n%.0f refused commits\n", reads, commits, refused }'
}

# mounts_down stops the command that 'measure' runs, and the mounts of all places. It kills a mount that does not end within 30 s.
mounts_down() {
  local at space since=$SECONDS
  [ -z "${measuring:-}" ] || kill -- "-$measuring" 2>/dev/null || true
  for at in "$dir"/{*,*/*}/mounts/*/mnt; do
    umount --lazy --no-canonicalize "$at" 2>/dev/null || true
  done
  for space in "/run/netns/$net"*-mounts; do
    [ -e "$space" ] || continue
    while [ -n "$(ip netns pids "${space##*/}")" ]; do
      [ $((SECONDS - since)) -lt 30 ] || ip netns pids "${space##*/}" | xargs -r kill -9 2>/dev/null || true
      sleep 0.05
    done
    ip netns del "${space##*/}"
  done
}
