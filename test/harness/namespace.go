package harness

// DropOtherMounts begins each script of sh that runs in a new mount namespace. It removes the
// namespace's copies of all mounts of lcfs, but for the mount at $0. A copy keeps the session and
// the processes of another test's mount alive after that test's 'lcfs umount'. test/isolate
// separates only packages, and the tests of one package run in parallel.
//
// One process unmounts all, because 'lcfs umount' waits only briefly for copies. It fails if
// another test has covered or removed a mount meanwhile.
const DropOtherMounts = `for point in $(awk '$3 == "fuse.lcfs" { print $2 }' /proc/mounts); do
  [ "$point" = "$0" ] || printf '%b\0' "$point"
done | xargs -0r umount -lci 2>/dev/null || true
`
