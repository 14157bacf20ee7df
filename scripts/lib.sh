# Shared by the scripts of this folder, which source it: where the tree is, how Go is called, installing what is missing.

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)

# Every script builds with the same flags, so that one build cache serves them all, in any clone. No script needs a C
# compiler but the race detector. Go need not ask git, which refuses root in the clone of a user.
export GOFLAGS="${GOFLAGS:+$GOFLAGS }-trimpath -buildvcs=false"
export CGO_ENABLED="${CGO_ENABLED:-0}"

tool_cache=${XDG_CACHE_HOME:-${HOME:-/tmp}/.cache}/lcfs-tools

# This release of Go builds packages and images, as it has no known vulnerabilities, and serves where Go is missing or
# too old. Its sums are at https://sum.golang.org/lookup/golang.org/toolchain@v0.0.1-RELEASE.linux-ARCH.
go_release=go1.27.5
go_sum_amd64=h1:sPYjVmg/vHAi/rEghTfQ5CSKqd8QbAv6L5gH4KGPkms=
go_sum_arm64=h1:xqtd9UKflCdYzddKKf91/hK230lMTqlPHPimV/aLMlw=

die() {
  echo "${0##*/}: $*" >&2
  exit 1
}

# at_end COMMAND runs COMMAND when the script ends, also by a signal. A second interrupt does not cut COMMAND short.
at_end() {
  trap "trap '' INT TERM; $1" EXIT
  trap "trap '' INT TERM; exit 1" INT TERM
}

# usage prints the comment at the top of the calling script.
usage() {
  awk 'NR > 1 && !/^#/ { exit } NR > 1 { sub(/^# ?/, ""); print }' "$0"
}

# need_go puts a Go that can build this tree on PATH. If the machine has none, it downloads $go_release once.
need_go() {
  find_go && return
  # shellcheck disable=SC2046
  need $(go_download_tools)
  mkdir -p "$tool_cache" && : >>"$tool_cache/go.lock" || die "cannot write in $tool_cache; set XDG_CACHE_HOME to a folder of yours"
  (
    flock 9 # another script may be downloading it
    find_go || download_go "$tool_cache/$go_release"
  ) 9<"$tool_cache/go.lock" || exit
  find_go || die "$tool_cache/$go_release/bin/go does not run here, or is older than go.mod asks; $go_by_hand"
}

go_minimum=$(sed -n 's/^go //p' "$root/go.mod")
go_by_hand="install Go $go_minimum or later from https://go.dev/dl/, and put its bin folder on PATH"

# find_go looks for a Go that is new enough: on PATH, in its usual folder, and among the tools.
find_go() {
  local bin
  go_is_new_enough go && return
  for bin in /usr/local/go/bin "$tool_cache/$go_release/bin"; do
    if GOROOT='' go_is_new_enough "$bin/go"; then
      export PATH=$bin:$PATH GOTOOLCHAIN=local
      unset GOROOT # it belongs to the old Go
      return
    fi
  done
  return 1
}

go_is_new_enough() {
  [[ $(GOTOOLCHAIN=local "$1" version 2>/dev/null) =~ \ go([0-9][^ ]*) ]] &&
    printf '%s\n' "$go_minimum" "${BASH_REMATCH[1]}" | sort -CV
}

# go_proxies prints the user's proxies of Go modules up to "off" or "direct", each as a URL without a last slash.
go_proxies() {
  local list=${GOPROXY:-$(sed -n 's/^GOPROXY=//p' "${GOENV:-${XDG_CONFIG_HOME:-${HOME-}/.config}/go/env}" 2>/dev/null)}
  tr ',|' '\n' <<<"${list:-https://proxy.golang.org}" |
    sed -E '/^ *(off|direct) *$/,$d; s,^ *([^ ]*[^ /])/* *$,\1,; \,://,! s,^.,https://&,'
}

# go_download_tools prints what download_go lacks, as arguments for need.
go_download_tools() {
  command -v wget >/dev/null || echo curl=curl
  command -v python3 >/dev/null || echo unzip=unzip
  [[ -n ${SSL_CERT_FILE-} || $(go_proxies) != *https:* ]] || compgen -G '/etc/ssl/certs/*' >/dev/null ||
    echo /usr/sbin/update-ca-certificates=ca-certificates
}

# download_go DIR installs $go_release there, from the module golang.org/toolchain. Call it in a subshell.
download_go() {
  local arch want got version proxy
  case $(uname -sm) in
    'Linux x86_64') arch=amd64 want=$go_sum_amd64 ;;
    'Linux aarch64') arch=arm64 want=$go_sum_arm64 ;;
    *) die "the scripts download Go only for Linux on amd64 and arm64; $go_by_hand" ;;
  esac
  version=v0.0.1-$go_release.linux-$arch new=$1.new
  echo "downloading Go ${go_release#go} (70 MB) to $1, as this machine has no Go $go_minimum or later" >&2
  at_end 'rm -rf "$new"'
  rm -rf "$new" && mkdir "$new" && cd "$new" || die "cannot create $new; remove it, and run this again"
  for proxy in $(go_proxies) ''; do
    [ -n "$proxy" ] ||
      die "no proxy in GOPROXY delivers golang.org/toolchain@$version; check the network and GOPROXY, or $go_by_hand"
    download "$proxy/golang.org/toolchain/@v/$version.zip" go.zip && break
  done
  if command -v unzip >/dev/null; then unzip -q go.zip </dev/null; else python3 -m zipfile -e go.zip .; fi ||
    die "cannot unpack the download of Go in $new; check the free space (350 MB) and GOPROXY, and run this again"
  got=$(module_sum "golang.org/toolchain@$version")
  [ "$got" = "$want" ] ||
    die "the download of Go has the sum $got instead of $want, and is deleted; set GOPROXY to another proxy, or $go_by_hand"
  # A module has no modes, and only one go.mod.
  cd "golang.org/toolchain@$version" && chmod -R u=rwX,go=rX . && chmod -R +x bin pkg/tool &&
    find . -name _go.mod -exec sh -c 'cp "$0" "${0%_go.mod}go.mod"' {} \; &&
    rm -rf "$1" && mv "$PWD" "$1" || die "cannot move Go to $1; remove that folder, and run this again"
}

# download URL FILE gives up when no byte has come for a minute.
download() {
  if command -v curl >/dev/null; then
    curl --fail --silent --show-error --location --netrc-optional --connect-timeout 60 --speed-time 60 --output "$2" "$1"
  else
    wget --no-verbose --tries=1 --timeout=60 --output-document="$2" "$1"
  fi
}

# module_sum MODULE@VERSION prints the sum of that folder as go.sum has it. It deletes symlinks, which no sum covers.
module_sum() {
  local hex
  hex=$(find "$1" -type l -delete -o -type f -print0 | LC_ALL=C sort -z | xargs -0r sha256sum | sha256sum)
  echo "h1:$(printf %b "$(sed 's/ .*//; s/../\\x&/g' <<<"$hex")" | base64)"
}

# go_tool NAME VERSION PACKAGE prints where a program written in Go is, and builds it the first time.
go_tool() {
  local new dir=$tool_cache/$1-$2
  if [ ! -x "$dir/$1" ]; then
    echo "installing $1 $2" >&2
    mkdir -p "$dir"
    new=$(mktemp -d "$dir.XXXXXX")
    if ! GOBIN=$new go install "$3@$2" >&2; then
      rm -r "$new"
      die "cannot install $3@$2; check the network and GOPROXY, and run this again"
    fi
    mv "$new/$1" "$dir" # whole at once, as another script may look for it
    rmdir "$new"
  fi
  echo "$dir/$1"
}

# helm_tool prints where Helm is. Debian has none, so micromamba installs it from conda-forge the first time.
helm_tool() {
  local dir=$tool_cache/helm
  command -v helm && return
  if [ ! -x "$dir/bin/helm" ]; then
    command -v micromamba >/dev/null || die "missing: helm; install it, or micromamba"
    micromamba create -q -y -p "$dir" --override-channels -c conda-forge kubernetes-helm >&2
  fi
  echo "$dir/bin/helm"
}

# lcfs_release COMMIT prints where the lcfs of that commit is, and builds it the first time.
lcfs_release() {
  local tree dir=$tool_cache/lcfs-$1
  if [ ! -x "$dir/lcfs" ]; then
    mkdir -p "$dir"
    tree=$(mktemp -d "$dir.XXXXXX")
    git -C "$root" archive "$1" | tar -x -C "$tree" &&
      go build -C "$tree" -ldflags "-s -w" ./cmd/lcfs &&
      mv "$tree/lcfs" "$dir" # whole at once, as another script may look for it
    rm -rf "$tree"
    [ -x "$dir/lcfs" ] || die "$1 does not build"
  fi
  echo "$dir/lcfs"
}

# need COMMAND=PACKAGE … installs the Debian packages whose commands are missing, or says what to install.
need() {
  local packages sudo=''
  [ -n "$(missing "$@")" ] || return 0
  # shellcheck disable=SC2046
  (find_go) || set -- "$@" $(go_download_tools) # so that one command installs everything
  packages=$(missing "$@")
  command -v apt-get >/dev/null || die "missing: $packages (as Debian names them); install these packages"
  if [ "$(id -u)" != 0 ]; then
    sudo=sudo
    may_sudo "$packages" || die "missing: $packages; run as root: apt-get update && apt-get install -y $packages"
  fi
  (
    flock 9 # another script may be installing the same ones
    packages=$(missing "$@")
    [ -n "$packages" ] || exit 0
    echo "installing $packages${sudo:+ with sudo}" >&2
    # shellcheck disable=SC2086
    apt_install $packages >/dev/null 2>&1 || { $sudo apt-get update -qq && apt_install $packages; } >/dev/null ||
      die "apt-get could not install $packages; install them by hand"
  ) 9</var/lib/dpkg || exit
}

# may_sudo PACKAGES tells whether sudo works. It asks only administrators for their password, as sudo reports other users.
may_sudo() {
  sudo -n true 2>/dev/null ||
    { [[ -t 2 && " $(id -nG) " =~ \ (sudo|admin|wheel)\  ]] && command -v sudo >/dev/null &&
      sudo -v -p "[sudo] password for %p, to install $1: "; }
}

# missing COMMAND=PACKAGE … prints the packages whose commands are not there.
missing() {
  local pair packages=()
  for pair in "$@"; do
    command -v "${pair%%=*}" >/dev/null || [[ " ${packages[*]-} " == *" ${pair#*=} "* ]] || packages+=("${pair#*=}")
  done
  echo "${packages[*]-}"
}

# apt_install PACKAGE… waits if the system itself is installing something. Services that it starts must not keep the lock of need.
apt_install() {
  $sudo env DEBIAN_FRONTEND=noninteractive apt-get install -qq -y ${apt_options-} -o DPkg::Lock::Timeout=600 "$@" 9<&-
}

# version prints the version of this tree in the form that pkg/version describes. Without git, that is the release alone.
version() {
  local name commit
  name=$(sed -n 's/^const Release = "\(.*\)"$/\1/p' "$root/pkg/version/version.go")
  # Sources without a .git of their own may lie inside another repository.
  if [ -e "$root/.git" ] && commit=$(git -C "$root" rev-parse --verify HEAD 2>/dev/null); then
    name+=+git$(TZ=UTC git -C "$root" log -1 --no-show-signature --date=format-local:%Y%m%d.%H%M%S --format=%cd).${commit:0:8}
    git -C "$root" diff --quiet HEAD -- || name+=.dirty
  fi
  echo "$name"
}

# image_tag prints the version as the tag of an image, which cannot have a plus.
image_tag() {
  version | tr + -
}

# need_lcfs builds bin/lcfs if it is missing or older than the sources.
need_lcfs() {
  [ ! -x "$root/bin/lcfs" ] && echo "building lcfs (the first time takes a few minutes)" >&2
  if [ ! -x "$root/bin/lcfs" ] || [ -n "$(find "$root" -name .git -prune -o \( -name '*.go' -o -name 'go.*' -o -path '*/internal/dashboard/*' \) \
    ! -name '*_test.go' -newer "$root/bin/lcfs" -print -quit)" ]; then
    "$root/scripts/build"
  fi
}

# test_program NAME builds the program in test/NAME, and prints where it is.
test_program() {
  local new=$root/bin/.$1.$$
  go build -C "$root" '-ldflags=-s -w' -o "$new" "./test/$1" &&
    mv "$new" "$root/bin/test-$1" && # whole at once, as another script may start it
    echo "$root/bin/test-$1"
}

# build_release FILE builds the program for packages and images, for $GOOS and $GOARCH.
build_release() {
  compile_release "$1"
  check_vulnerabilities "$1"
}

# compile_release FILE is build_release without the search for vulnerabilities.
compile_release() {
  GOTOOLCHAIN=$go_release go version >/dev/null 2>&1 ||
    die "Go ${go_release#go} cannot be had: packages and images are built with it; see 'go help toolchain'"
  GOTOOLCHAIN=$go_release CGO_ENABLED=0 go build -C "$root" -ldflags "-s -w -X main.version=$(version)" -o "$1" ./cmd/lcfs
}

# check_vulnerabilities PROGRAM ends the script if the program has a known vulnerability, unless $allow_vulnerabilities
# is set. The module golang.org/x/vulndb has the data of vuln.go.dev, for machines that reach only a proxy of Go modules.
check_vulnerabilities() {
  local tool dir what known=${GOVULNDB:-https://vuln.go.dev}
  if ! curl --silent --fail --max-time 10 --output /dev/null "$known/index/db.json"; then
    if ! dir=$(module_dir golang.org/x/vulndb@latest); then
      echo "not checked for known vulnerabilities: neither $known nor the module golang.org/x/vulndb can be reached" >&2
      return
    fi
    echo "$known cannot be reached; the known vulnerabilities are those of ${dir##*/}" >&2
    known=file://$dir/data/osv
  fi
  tool=$(govulncheck_tool)
  "$tool" -db "$known" -mode binary "$1" >&2 && return
  [ $? = 3 ] && what="the program has known vulnerabilities" || what="the check for known vulnerabilities failed"
  [ -n "${allow_vulnerabilities-}" ] ||
    die "$what; update go_release in scripts/lib.sh or the modules in go.mod, or build anyway with --allow-vulnerabilities"
  echo "${0##*/}: $what; --allow-vulnerabilities lets the build go on" >&2
}

govulncheck_tool() { GOOS='' GOARCH='' go_tool govulncheck v1.11.0 golang.org/x/vuln/cmd/govulncheck; }

# module_dir MODULE@VERSION downloads a module, and prints where it is. Inside the tree, the download would rewrite go.mod.
module_dir() { (cd / && go mod download -json "$1") | sed -n 's/^\t"Dir": "\(.*\)",$/\1/p' | grep .; }

# licences prints the SPDX expression for the licences of all code in the program.
licences() { sed -n 's/^license: //p' "$root/deploy/nfpm.yaml"; }

# running PID tells whether this process of lcfs is there; a zombie is not. While one turns into another program it has no arguments.
running() {
  local args
  readlink -q "/proc/$1/exe" >/dev/null && args=$(tr '\0' ' ' 2>/dev/null <"/proc/$1/cmdline") && [[ -z $args || $args == *lcfs* ]]
}

# identify PID prints the id of a process and the time of its start. No later process has both.
identify() { echo "$1 $(sed 's/.*) //' "/proc/$1/stat" 2>/dev/null | cut -d ' ' -f 20)"; }

# pid_of FILE prints the process id in a file NAME.pid of a cluster. It prints "none" if the file is missing, or if
# NAME.start shows that the process has ended: the kernel may have given its id to another one.
pid_of() {
  local pid noted
  pid=$(cat "$1" 2>/dev/null) || true
  noted=$(cat "${1%.pid}.start" 2>/dev/null) || true
  [ "${noted% *}" != "$pid" ] || [ "$noted" = "$(identify "$pid")" ] || pid=''
  echo "${pid:-none}"
}

# closing PID tells whether this process has ended but may still have files open: the kernel closes them last, one by one.
closing() {
  local tasks=("/proc/$1/task"/*)
  [ -e "${tasks[0]}" ] && ! readlink -q "/proc/$1/exe" >/dev/null &&
    { [ ${#tasks[@]} -gt 1 ] || ! grep -q '^State:[[:space:]]*[ZX]' "/proc/$1/status" 2>/dev/null; }
}

# need_test_tools installs the programs of the everyday tests.
need_test_tools() {
  PATH=$PATH:/usr/sbin need fusermount3=fuse3 gcc=gcc git=git rsync=rsync sqlite3=sqlite3 setfattr=attr setfacl=acl tar=tar \
    flock=util-linux script=bsdutils ip=iproute2 mkfs.ext4=e2fsprogs mkfs.xfs=xfsprogs mkfs.btrfs=btrfs-progs \
    mandoc=mandoc perl=perl-base
}

# need_small_test_tools installs the small programs of the other tests.
need_small_test_tools() {
  PATH=$PATH:/usr/sbin need spin=spin mmdebstrap=mmdebstrap nft=nftables curl=curl unzip=unzip sftp=openssh-client \
    make=make
}

# need_all_test_tools also installs the large programs. Outside CI, a test is skipped if its large program is missing.
need_all_test_tools() {
  need_small_test_tools
  need chromium=chromium
  apt_options=--no-install-recommends need qemu-system-x86_64=qemu-system-x86
  need_postgres
  need_sftp_programs
}

need_sftp_programs() { apt_options=--no-install-recommends need lftp=lftp rclone=rclone; }

need_postgres() { apt_options=--no-install-recommends need pg_ctlcluster=postgresql; }
