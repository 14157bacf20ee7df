# Shared by the scripts of this folder, which source it: where the tree is, how Go is called, installing what is missing.

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)

# Every script builds with the same flags, so that one build cache serves them all, in any clone. No script needs a C
# compiler but the race detector.
export GOFLAGS="${GOFLAGS:+$GOFLAGS }-trimpath"
export CGO_ENABLED="${CGO_ENABLED:-0}"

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

need_go() {
  local want
  want=$(sed -n 's/^go //p' "$root/go.mod")
  if ! command -v go >/dev/null && [ -x /usr/local/go/bin/go ]; then
    PATH=$PATH:/usr/local/go/bin
  fi
  command -v go >/dev/null ||
    die "Go is missing; install Go $want or newer from https://go.dev/dl/, put its bin folder on PATH and run this again"
  local why
  why=$(cd "$root" && go list -m 2>&1) || die "$why; this needs Go $want or newer from https://go.dev/dl/"
}

# go_tool NAME VERSION PACKAGE prints where a program written in Go is, and builds it the first time.
go_tool() {
  local new dir=${XDG_CACHE_HOME:-${HOME:-/tmp}/.cache}/lcfs-tools/$1-$2
  if [ ! -x "$dir/$1" ]; then
    echo "installing $1 $2" >&2
    mkdir -p "$dir"
    new=$(mktemp -d "$dir.XXXXXX")
    GOBIN=$new go install "$3@$2" >&2
    mv "$new/$1" "$dir" # whole at once, as another script may look for it
    rmdir "$new"
  fi
  echo "$dir/$1"
}

# lcfs_release COMMIT prints where the lcfs of that commit is, and builds it the first time.
lcfs_release() {
  local tree dir=${XDG_CACHE_HOME:-${HOME:-/tmp}/.cache}/lcfs-tools/lcfs-$1
  if [ ! -x "$dir/lcfs" ]; then
    mkdir -p "$dir"
    tree=$(mktemp -d "$dir.XXXXXX")
    git -C "$root" archive "$1" | tar -x -C "$tree" &&
      go build -C "$tree" -buildvcs=false -ldflags "-s -w" ./cmd/lcfs &&
      mv "$tree/lcfs" "$dir" # whole at once, as another script may look for it
    rm -rf "$tree"
    [ -x "$dir/lcfs" ] || die "$1 does not build"
  fi
  echo "$dir/lcfs"
}

# need COMMAND=PACKAGE … installs the Debian packages whose commands are missing, or says what to install.
need() {
  local packages
  packages=$(missing "$@")
  [ -n "$packages" ] || return 0
  if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then
    die "missing: $packages; install them (on Debian or Ubuntu: sudo apt-get install $packages)"
  fi
  (
    flock 9 # another script may be installing the same ones
    packages=$(missing "$@")
    [ -n "$packages" ] || exit 0
    echo "installing $packages" >&2
    # shellcheck disable=SC2086
    apt_install $packages >/dev/null 2>&1 || { apt-get update -qq && apt_install $packages; } >/dev/null ||
      die "apt-get could not install $packages; install them by hand"
  ) 9</var/lib/dpkg || exit
}

# missing COMMAND=PACKAGE … prints the packages whose commands are not there.
missing() {
  local pair packages=()
  for pair in "$@"; do
    command -v "${pair%%=*}" >/dev/null || packages+=("${pair#*=}")
  done
  echo "${packages[*]-}"
}

# apt_install PACKAGE… waits if the system itself is installing something. Services that it starts must not keep the lock of need.
apt_install() { DEBIAN_FRONTEND=noninteractive apt-get install -qq -y ${apt_options-} -o DPkg::Lock::Timeout=600 "$@" 9<&-; }

# version prints the version of this tree in the form that internal/version describes. Without git, that is the release alone.
version() {
  local name commit
  name=$(sed -n 's/^const Release = "\(.*\)"$/\1/p' "$root/internal/version/version.go")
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
  go build -C "$root" -buildvcs=false '-ldflags=-s -w' -o "$new" "./test/$1" &&
    mv "$new" "$root/bin/test-$1" && # whole at once, as another script may start it
    echo "$root/bin/test-$1"
}

# build_release FILE builds the program for packages and images, for $GOARCH.
build_release() {
  local release=go1.26.11 # its standard library has no known vulnerabilities; that of an installed Go may have some
  GOTOOLCHAIN=$release go version >/dev/null 2>&1 ||
    die "Go $release cannot be had: packages and images are built with it; see 'go help toolchain'"
  GOTOOLCHAIN=$release CGO_ENABLED=0 go build -C "$root" -ldflags "-s -w -X main.version=$(version)" -o "$1" ./cmd/lcfs
  check_vulnerabilities "$1"
}

# check_vulnerabilities PROGRAM ends the script if the program has a known vulnerability. The module golang.org/x/vulndb has
# the data of vuln.go.dev, for machines that reach only a proxy of Go modules.
check_vulnerabilities() {
  local tool dir known=${GOVULNDB:-https://vuln.go.dev}
  if ! curl --silent --fail --max-time 10 --output /dev/null "$known/index/db.json"; then
    if ! dir=$(module_dir golang.org/x/vulndb@latest); then
      echo "not checked for known vulnerabilities: neither $known nor the module golang.org/x/vulndb can be reached" >&2
      return
    fi
    echo "$known cannot be reached; the known vulnerabilities are those of ${dir##*/}" >&2
    known=file://$dir/data/osv
  fi
  tool=$(govulncheck_tool)
  "$tool" -db "$known" -mode binary "$1" >&2 ||
    die "the program has known vulnerabilities: choose a later release of Go in scripts/lib.sh, or update what go.mod names"
}

govulncheck_tool() { GOARCH='' go_tool govulncheck v1.11.0 golang.org/x/vuln/cmd/govulncheck; }

# module_dir MODULE@VERSION downloads a module, and prints where it is. Inside the tree, the download would rewrite go.mod.
module_dir() { (cd / && go mod download -json "$1") | sed -n 's/^\t"Dir": "\(.*\)",$/\1/p' | grep .; }

# licences prints the SPDX expression for the licences of all code in the program.
licences() { sed -n 's/^license: //p' "$root/deploy/nfpm.yaml"; }

# running PID tells whether this process of lcfs is there; a zombie is not. While one turns into another program it has no arguments.
running() {
  local args
  readlink -q "/proc/$1/exe" >/dev/null && args=$(tr '\0' ' ' 2>/dev/null <"/proc/$1/cmdline") && [[ -z $args || $args == *lcfs* ]]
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
  PATH=$PATH:/usr/sbin need spin=spin mmdebstrap=mmdebstrap nft=nftables
}

# need_all_test_tools also installs the large programs. Outside CI, a test is skipped if its large program is missing.
need_all_test_tools() {
  need_small_test_tools
  need chromium=chromium
  apt_options=--no-install-recommends need qemu-system-x86_64=qemu-system-x86
  need_postgres
}

need_postgres() { apt_options=--no-install-recommends need pg_ctlcluster=postgresql; }
