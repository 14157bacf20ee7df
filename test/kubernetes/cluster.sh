# Sourced by 'run': the tools, the images, and the start and end of the cluster in $dir.

# need_kubernetes VERSION puts the cluster's programs into $tools, or says what is missing.
need_kubernetes() {
  [ "$(id -u)" = 0 ] || die "the cluster needs root"
  [ -e /sys/fs/cgroup/memory/tasks ] || die "the cluster needs cgroup v1; boot with systemd.unified_cgroup_hierarchy=0"
  [ -c /dev/fuse ] || die "the cluster needs /dev/fuse"
  tools=$tool_cache/kubernetes-$1
  [ -e "$tools/complete" ] || command -v micromamba >/dev/null ||
    die "missing: micromamba, which fetches Kubernetes, etcd and Helm from conda-forge; install it, and put it on PATH"
  PATH=$PATH:/usr/sbin need ip=iproute2 jq=jq openssl=openssl unshare=util-linux pgrep=procps curl=curl fusermount3=fuse3
  need_postgres
  need_go
  need_lcfs
  mkdir -p "$tools"
  (
    flock 9 # another run may be installing them
    [ ! -e "$tools/complete" ] || exit 0
    echo "installing Kubernetes $1, etcd, Helm and containerd in $tools" >&2
    cd "$tools" && rm -rf conda debian ./*.deb
    micromamba create -q -y -p "$tools/conda" --override-channels -c conda-forge etcd kubernetes-helm \
      "kubernetes-server=$1" "kubernetes-node=$1" "kubernetes-client=$1" >&2 || die "micromamba cannot install Kubernetes $1"
    # Unpacked, these packages start no service on the machine.
    apt-get -qq -o APT::Sandbox::User=root download containerd runc containernetworking-plugins busybox-static ||
      die "apt-get cannot download containerd and its helpers; run apt-get update"
    for deb in ./*.deb; do dpkg-deb -x "$deb" debian; done
    rm ./*.deb
    touch complete
  ) 9<"$tools"
}

# pack_image NAME CONFIG makes an image of the directory $tree. CONFIG has fields of its configuration, for jq.
pack_image() {
  local work=$dir/images/work
  mkdir -p "$work"
  tar -C "$tree" -cf "$work/layer.tar" .
  jq -n --arg sum "sha256:$(sha256sum <"$work/layer.tar" | cut -d' ' -f1)" --arg arch "$(go env GOARCH)" \
    '{os: "linux", architecture: $arch, rootfs: {type: "layers", diff_ids: [$sum]}, config: ({Env: ["PATH=/bin"]} + '"$2)}" \
    >"$work/config.json"
  jq -n --arg name "$1" '[{Config: "config.json", RepoTags: [$name], Layers: ["layer.tar"]}]' >"$work/manifest.json"
  tar -C "$work" -cf "$dir/images/${1//[\/:]/_}.tar" config.json manifest.json layer.tar
  rm -r "$work"
}

# make_images gives the images the names that the manifests use, so the node pulls none.
make_images() {
  local tree=$dir/images/tree name sidecar postgres
  "$root/scripts/image" --program "$dir/bin/lcfs" --tag test "$dir/images/lcfs.tar" >/dev/null

  CGO_ENABLED=0 go build -C "$root" '-ldflags=-s -w' -o "$tree/standin" ./test/kubernetes/standin
  sed -n 's/^ *image: \(.*\/csi-\)/\1/p' "$root"/deploy/kubernetes/*.yaml | while read -r name; do
    sidecar=${name##*/}
    pack_image "$name" "{Entrypoint: [\"/standin\", \"${sidecar%:*}\"]}"
  done
  rm "$tree/standin"

  install -D "$tools/debian/bin/busybox" "$tree/bin/busybox"
  install -d -m 1777 "$tree/tmp"
  for name in $("$tree/bin/busybox" --list | grep -vx busybox); do ln -s busybox "$tree/bin/$name"; done
  pack_image localhost/pause:1 '{Entrypoint: ["sh", "-c", "trap exit TERM INT; sleep 86400 & wait"]}'
  pack_image "$(sed -n 's/^ *image: //p' "$root/deploy/kubernetes/example.yaml")" '{}'
  pack_image localhost/busybox:1 '{}'

  # The machine's PostgreSQL, with the user and the signal of the usual image.
  postgres=$(printf '%s\n' /usr/lib/postgresql/*/bin/postgres | sort -V | tail -n 1)
  postgres=${postgres%/bin/postgres}
  ln -s "$postgres/bin/psql" "$dir/bin"
  {
    printf '%s\n' "$postgres"/bin/{postgres,initdb} "$postgres"/lib/{plpgsql,dict_snowball}.so "${postgres/lib/share}"
    ldd "$postgres"/bin/{postgres,initdb} | grep -o '/[^ ]* (' | tr -d ' ('
  } | sort -u | xargs cp -rL --parents -t "$tree"
  mkdir -p "$tree/etc" "$tree/usr/share/zoneinfo"
  echo postgres:x:999:999::/tmp:/bin/sh >"$tree/etc/passwd"
  pack_image localhost/postgres:1 "{Env: [\"PATH=$postgres/bin:/bin\"], StopSignal: \"SIGINT\"}"
  rm -r "$tree"
}

make_credentials() {
  local token
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30 -subj /CN=kubernetes \
    -addext subjectAltName=IP:198.19.0.1 -keyout "$dir/pki/api.key" -out "$dir/pki/api.crt" 2>/dev/null
  openssl genrsa -out "$dir/pki/accounts.key" 2048 2>/dev/null
  token=$(openssl rand -hex 16)
  echo "$token,admin,admin,system:masters" >"$dir/pki/tokens"
  install -m 600 /dev/stdin "$dir/kubeconfig" <<END
apiVersion: v1
kind: Config
clusters: [{name: test, cluster: {server: "https://198.19.0.1", certificate-authority: $dir/pki/api.crt}}]
users: [{name: admin, user: {token: "$token"}}]
contexts: [{name: test, context: {cluster: test, user: admin}}]
current-context: test
END
}

# make_cgroups lists the new groups in $dir/node.cgroups. They lie below those of this process, so its limits still hold.
make_cgroups() {
  local controller path parent group
  while IFS=: read -r _ controller path; do
    parent=/sys/fs/cgroup/${controller#name=}${path%/}
    [ -n "$controller" ] && [ -d "$parent" ] || continue
    group=$parent/lcfs-kubernetes-$$
    mkdir "$group"
    echo "$controller $group" >>"$dir/node.cgroups"
    case $controller in
      cpuset) cat "$parent/cpuset.cpus" >"$group/cpuset.cpus" && cat "$parent/cpuset.mems" >"$group/cpuset.mems" ;;
      cpu | cpu,*) echo 4096 >"$group/cpu.shares" ;; # the weight of four threads
      memory) echo 3G >"$group/memory.limit_in_bytes" ;;
    esac
  done </proc/self/cgroup
}

start_cluster() {
  local environment group started=$SECONDS
  case $dir/ in /mnt/* | /run/* | /var/lib/* | /var/log/* | /var/cache/*) die "the node covers $dir; choose another place" ;; esac
  mkdir -p "$dir"/{bin,home,images,log,pid,pki,etc/{upper,work},var/{lib,log,cache}}
  cp "$root/bin/lcfs" "$dir/bin"
  make_images
  make_credentials
  make_cgroups
  environment=("PATH=$dir/bin:$tools/conda/bin:$tools/debian/usr/bin:$tools/debian/usr/sbin:/usr/sbin:/usr/bin:/sbin:/bin"
    "HOME=$dir/home" "KUBECONFIG=$dir/kubeconfig" "KUBE_DIR=$dir" "KUBE_TOOLS=$tools")
  printf '%s\n' "${environment[@]}" >"$dir/env"
  (
    while read -r _ group; do echo $BASHPID >"$group/cgroup.procs"; done <"$dir/node.cgroups"
    exec setsid env -i "${environment[@]}" \
      unshare --net --mount --pid --uts --ipc --cgroup --fork --kill-child --mount-proc bash -c "$(cat "$here/node")"
  ) </dev/null >"$dir/log/node.log" 2>&1 &
  echo $! >"$dir/unshare.pid"
  disown
  until [ -e "$dir/ready" ]; do
    sleep 1
    [ -e /proc/$! ] || die "the node did not start:"$'\n'"$(tail -n 5 "$dir"/log/*.log)"
  done
  echo "the cluster has started in $((SECONDS - started)) s" >&2
}

# is_running does not mistake another process that has got the same id.
is_running() { [ -e "$dir/unshare.pid" ] && grep -qszxF "KUBE_DIR=$dir" "/proc/$(cat "$dir/unshare.pid")/environ"; }

# on_node COMMAND… runs a command in the node's namespaces.
on_node() {
  local environment
  is_running || die "the cluster in $dir has ended; remove it with --stop"
  mapfile -t environment <"$dir/env"
  nsenter -t "$(pgrep -P "$(cat "$dir/unshare.pid")")" --net --mount --pid --uts --ipc \
    env -C "$dir/home" -i "${environment[@]}" "TERM=${TERM:-dumb}" "$@"
}

# stop_cluster ends all processes at once, and removes $dir. The mounts and links end with their namespaces.
stop_cluster() {
  local group end=$((SECONDS + 120))
  if is_running; then kill -KILL "$(cat "$dir/unshare.pid")"; fi
  [ ! -e "$dir/node.cgroups" ] || while read -r _ group; do
    while [ -d "$group" ] && ! find "$group" -depth -type d -delete 2>/dev/null; do
      [ $SECONDS -lt $end ] || die "$group still has processes; end them, and run scripts/soak kubernetes --stop $dir"
      sleep 1
    done
  done <"$dir/node.cgroups"
  rm -rf --one-file-system "$dir"
}
