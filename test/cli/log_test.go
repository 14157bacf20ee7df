package cli

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"lcfs/test/cluster"
	"lcfs/test/harness"
)

var logLine = regexp.MustCompile(`(?m)^(\S+) +(\w+) +(\S+) +(?:-|[-\d]{10} [:\d]{8}) +(.*)$`)

// readLog returns the changes that 'lcfs log' prints, without their times.
func (h *home) readLog(t *testing.T, args ...string) (lines []string) {
	t.Helper()
	for _, m := range logLine.FindAllStringSubmatch(h.run(t, append([]string{"log"}, args...)...), -1) {
		lines = append(lines, strings.Join(m[1:], " "))
	}
	return lines
}

func wantLines(t *testing.T, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func sortLines(lines []string) []string { return slices.Sorted(slices.Values(lines)) }

// shellIn runs a script in a directory.
func (h *home) shellIn(t *testing.T, dir, script string) {
	t.Helper()
	h.shell(t, `set -e; cd "$1"; `+script, dir)
}

// TestLogOfFile follows one file through the hands of three machines.
func TestLogOfFile(t *testing.T) {
	h := newHome(t)
	h.expectsLoss = true
	owner := h.mount(t, "owner")
	bob, laptop := letIn(t, h, owner, "bob"), letIn(t, h, owner, "laptop")
	h.shellIn(t, owner, `mkdir a b; printf 1 >a/draft`)
	h.says(t, h.command("log", owner), 0, "there is none yet")
	wantLines(t, h.readLog(t, owner+"/a/draft"), "now existed unknown draft")
	h.run(t, "snapshot", "create", "one")
	h.shellIn(t, laptop, `printf 2 >>a/draft`)
	wantLines(t, h.readLog(t, owner+"/a/draft", "--since=latest"), "now changed laptop draft")
	h.shellIn(t, bob, `printf 3 >a/tmp; mv a/tmp a/draft`)
	h.run(t, "snapshot", "create", "two")
	h.shellIn(t, owner, `mv a/draft b/doc; mv b c`)
	h.shellIn(t, bob, `chmod 600 c/doc`)
	h.run(t, "snapshot", "create", "three")
	h.shellIn(t, bob, `mv c/doc c/doc~; printf 4 >c/doc; rm c/doc~`)
	h.shellIn(t, laptop, `rm c/doc`)
	want := []string{
		"- removed laptop doc",
		"- changed bob doc",
		"three permissions bob doc",
		"three moved creator doc (from ../a/draft)",
		"two changed bob ../a/draft",
		"- changed laptop ../a/draft",
		"one existed unknown ../a/draft",
	}
	doc := owner + "/c/doc"
	wantLines(t, h.readLog(t, doc), want...)
	wantContent(t, owner+"/a/.snapshots/two/draft", "3")
	wantLines(t, h.readLog(t, doc, "--since=two"), want[:4]...)
	wantLines(t, h.readLog(t, doc, "--since=1h"), want...)
	wantLines(t, h.readLog(t, doc, "--since=now"))
	wantLines(t, h.readLog(t, owner+"/a/draft", "--since=two"), "three moved creator ../c/doc (from draft)")

	h.run(t, "umount", laptop)
	h.run(t, "key", "remove", "laptop", "--mount", owner)
	cluster.Wait(t, "the end of the key renewal", func() error {
		if out, err := h.command("status", "--json", owner).Output(); !strings.Contains(string(out), "key_renewal") {
			return err
		}
		return errors.New("it still runs")
	})
	wantLines(t, h.readLog(t, doc, "--by", " Laptop"), want[0], want[5])
	reader := letIn(t, h, owner, "reader", "--read-only")
	wantLines(t, h.readLog(t, reader+"/c/doc"), want...)

	wantText(t, h.refused(t, 1, "log", doc, "--by=eve"), `"bob", "creator", "laptop"`)
	wantText(t, h.refused(t, 1, "log", doc, "--since=soon"), "that is not a time")
	wantText(t, h.refused(t, 2, "log", doc, "--by="), "--by is empty")
	wantText(t, h.refused(t, 1, "log", doc+"/never"), "no file has or had this path")
	wantText(t, h.refused(t, 1, "log"), "'lcfs events'")
	for _, point := range []string{reader, bob, owner} {
		h.run(t, "umount", point)
	}
}

// TestLogOfDirectory has one machine damage a tree in which another one works.
func TestLogOfDirectory(t *testing.T) {
	h := newHome(t)
	owner := h.mount(t, "owner")
	laptop, odd := letIn(t, h, owner, "laptop"), "a\xff\x1b\n"
	h.shellIn(t, owner, `mkdir -p d/deep/er d/old; for f in d/deep/er/same d/old/f d/locked d/leaves other; do printf 1 >$f; done`)
	h.run(t, "snapshot", "create", "one")
	h.shellIn(t, owner, `mkdir d/new; printf 1 >d/new/lost; printf 2 >other; touch 'd/`+odd+`'`)
	h.shellIn(t, laptop+"/d", `rm -r new old; mv locked locked.x; printf 2 >locked.x; mv leaves ..
		cd deep/er; printf 2 | dd of=same conv=notrunc; touch -r .snapshots/one/same same`)
	want := []string{
		"- added creator new/", "- added creator new/lost",
		"- removed laptop new/", "- removed laptop new/lost",
		"- removed laptop old/ (last in one)", "- removed laptop old/f (last in one)",
		`now added creator a\xff\x1b\n`, "now changed laptop deep/er/same", "now changed laptop locked.x",
		"now moved laptop ../leaves (from leaves)", "now moved laptop locked.x (from locked)",
	}
	wantLines(t, sortLines(h.readLog(t, owner+"/d")), want...)
	wantText(t, h.run(t, "log", owner+"/d"), "\n\nlaptop: 8 changes\ncreator: 3 changes")
	wantLines(t, h.readLog(t, owner+"/d/new/lost"), "- removed laptop lost", "- added creator lost")
	wantLines(t, h.readLog(t, owner+"/d/old/f"), "- removed laptop f (last in one)", "one existed unknown f")
	wantText(t, h.run(t, "log", owner+"/d/"+odd, "--json"), `"path_base64": "Yf8bCg=="`)

	part := h.mount(t, "part", "--subdir=d", "-o", "ro")
	want[9] = "- removed laptop leaves (last in one)"
	wantLines(t, sortLines(h.readLog(t, part)), sortLines(want)...)
	for _, point := range []string{part, laptop, owner} {
		h.run(t, "umount", point)
	}
}

// TestLogInVolumeAndProject reads the logs of a further volume, and of a project without snapshots.
func TestLogInVolumeAndProject(t *testing.T) {
	h := newHome(t)
	first := h.mount(t, "mnt")
	h.run(t, "project", "create", first+"/p", "--snapshots=off")
	hr := h.mountNewVolume(t, "hr")
	for _, name := range []string{"one", "two"} {
		h.run(t, "snapshot", "create", name)
		h.shell(t, `echo >>"$1"/p/f; echo >>"$2"/g`, first, hr)
	}
	const lacking = " (a snapshot lacks this project)"
	wantLines(t, h.readLog(t, hr), "now changed creator g", "two added creator g")
	wantLines(t, h.readLog(t, first), "- unknown unknown p/"+lacking)
	wantLines(t, h.readLog(t, first+"/p/f"), "now existed unknown f", "- unknown unknown ./"+lacking)
}

// TestLogAfterUpgrade reads the changes that an older release has made.
func TestLogAfterUpgrade(t *testing.T) {
	if testing.Short() {
		t.Skip("building an earlier release is slow")
	}
	h := newHome(t)
	point := h.mountRelease(t, "mnt", "815ecf3")
	for i, script := range []string{`echo >a`, `echo >>a`, `mv a b`, `echo >c; mv c b`} {
		h.shellIn(t, point, script)
		snapshot := h.command("snapshot", "create", fmt.Sprint("s", i))
		snapshot.Path = cluster.Release(t, "815ecf3")
		harness.Output(t, snapshot)
	}
	wantText(t, h.refused(t, 1, "log", point), "unmount it, and mount it again")
	wantText(t, h.refused(t, 1, "mount", "--snapshots=off", t.TempDir()), "to 0.6 first")
	h.run(t, "umount", point)
	h.run(t, "mount", point)
	h.run(t, "snapshot", "create", "new")
	h.shellIn(t, point, `echo >>b`)
	want := []string{"now changed creator b", "s3 changed unknown b", "s2 moved unknown b (from a)",
		"s1 changed unknown a", "s0 existed unknown a"}
	wantLines(t, h.readLog(t, point+"/b"), want...)
	wantLines(t, h.readLog(t, point), want[:4]...)
	h.run(t, "umount", point)
}
