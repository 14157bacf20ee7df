package cli

import (
	"strings"
	"testing"
)

// TestProjectWithoutSnapshots turns the snapshots of a project off and on again, and uses the
// snapshot in between for backups, a comparison, a clone and a restore.
func TestProjectWithoutSnapshots(t *testing.T) {
	h := newUser(t)
	point := h.point(t, "mnt")
	h.run(t, "mount", point)
	shell := func(script string) {
		t.Helper()
		h.shell(t, `set -ex; cd "$1"; denied() { if "$@" 2>"$out/err"; then false; else grep -q 'ermission denied' "$out/err"; fi; }
			out=$2; backup() { cd .snapshots/latest; tar -g "$out/list" --no-check-device -cf "$out/tar" .; }; `+script,
			point, h.dir)
	}
	says := func(got string, lines ...string) {
		t.Helper()
		for _, line := range lines {
			if strings.Count(got, line) != 1 {
				t.Errorf("it does not say %q once, but\n%s", line, got)
			}
		}
	}
	shell(`mkdir team; echo 1 >team/kept`)
	h.run(t, "project", "create", point+"/team/scratch")
	h.run(t, "project", "create", point+"/team/empty", "--snapshots", "off")
	shell(`mkdir team/scratch/sub; echo 1 >team/scratch/sub/f`)
	h.run(t, "snapshot", "create", "before")
	h.run(t, "project", "set", point+"/team/scratch", "--snapshots", "off")
	shell(`echo 2 >team/scratch/sub/f; echo 2 >team/kept`)
	h.run(t, "snapshot", "create", "without")

	shell(`s=.snapshots/without/team; ls -l $s; denied ls $s/scratch; denied ls $s/empty; denied cat $s/scratch/sub/f
		for dir in team/scratch team/scratch/sub; do
			test "$(ls $dir/.snapshots | xargs)" = "before latest"
			denied ls $dir/.snapshots/without/; denied ls $dir/.snapshots/latest/
		done
		denied backup; tar -tf "$out/tar" | grep team/kept
		if command -v rsync; then
			mkdir -p "$out/copy/team/scratch"; touch "$out/copy/team/scratch/old"
			denied rsync -aHAX --delete . "$out/copy"; test -e "$out/copy/team/scratch/old" -a -e "$out/copy/team/kept"
			touch "$out/copy/removed"; rsync -aHAX --delete --exclude=/team/scratch --exclude=/team/empty . "$out/copy"
			test ! -e "$out/copy/removed"
		fi`)
	const unknown = "unknown  team/scratch/ (a snapshot lacks this project)"
	says(h.run(t, "snapshot", "diff", "before", "without", point), "changed  team/kept", unknown)
	says(h.run(t, "snapshot", "diff", "without", "now", point), unknown)
	says(h.refused(t, 1, "snapshot", "diff", "without", "now", point+"/team/scratch"), "the snapshot lacks this project")
	h.run(t, "verify", point+"/.snapshots/without")
	const lacks = "scratch: the snapshot lacks this project"
	says(h.refused(t, 1, "clone", point+"/.snapshots/without/team", point+"/clone"), lacks)
	shell(`test "$(ls clone)" = kept; rm team/kept; rmdir team/empty`)
	says(h.refused(t, 1, "restore-files", point+"/team", "--from", "without", "--yes"), lacks, "lacks 2 projects")
	shell(`test "$(cat team/kept team/scratch/sub/f | xargs)" = "2 2" -a ! -e team/empty`)

	h.run(t, "project", "delete", point+"/team/scratch")
	shell(`mv team/scratch/sub out`)
	h.run(t, "snapshot", "create", "after")
	says(h.run(t, "snapshot", "diff", "without", "after", point), "added    out/f", unknown)
	shell(`mv out team/scratch/sub; denied ls .snapshots/without/team/scratch
		test "$(ls team/scratch/sub/.snapshots | xargs)" = "after before latest"
		test "$(cat team/scratch/sub/.snapshots/before/f .snapshots/after/out/f | xargs)" = "1 2"`)
	h.run(t, "snapshot", "create", "last")
	shell(`backup; tar -tf "$out/tar" | grep team/scratch/sub/f`) // although it is older than the first tar
	h.run(t, "umount", point)
}
