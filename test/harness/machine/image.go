package machine

import (
	"bytes"
	"fmt"
	"os/exec"
	"slices"
	"strings"

	"lcfs/test/harness"
)

// imageScript prints the directory of a Debian with the packages $0, and makes it if it is missing:
//
//   - One process at a time makes an image. Its children hold the lock, too: if it is killed, the
//     next maker waits for them, and then removes the files that are left. The lock is on the cache
//     directory; if somebody removes that, those who wait lock the new one.
//   - An image gets its name once it is whole and on the disk.
//   - mmdebstrap mounts /dev and others in the image: in a namespace, so that they go with it.
//     That namespace lives for minutes, so the script $1 first drops the mounts of other tests.
const imageScript = `set -eu
. /etc/os-release
cache=${XDG_CACHE_HOME:-${HOME:-/tmp}/.cache}/lcfs-tools
image=$cache/debian-${VERSION_CODENAME:?is missing in /etc/os-release}-$0
new=$cache/debian.new-$$
if [ ! -d "$image" ]; then
  until [ "$cache" -ef /dev/fd/9 ]; do
    mkdir -p "$cache"
    exec 9<"$cache"
    flock 9
  done
fi
if [ ! -d "$image" ]; then
  trap 'rm -rf --one-file-system "$new"' EXIT
  rm -rf --one-file-system "$cache"/debian.new-*
  unshare --mount sh -c "$1"'exec "$@"' sh \
    mmdebstrap --quiet --variant=minbase --include="$0" "$VERSION_CODENAME" "$new" >&2
  sync -f "$new"
  mv -T "$new" "$image"
fi
echo "$image"`

// findOrMakeImage returns the directory of a Debian with systemd and these packages.
func findOrMakeImage(packages []string) (dir string, err error) {
	packages = append([]string{"systemd"}, packages...)
	slices.Sort(packages)
	include := strings.Join(slices.Compact(packages), ",")
	var said bytes.Buffer
	cmd := exec.Command("bash", "-c", imageScript, include, harness.DropOtherMounts)
	cmd.Stderr = &said
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("make a Debian with %s: %w\n%s", include, err, &said)
	}
	return strings.TrimSuffix(string(out), "\n"), nil
}
