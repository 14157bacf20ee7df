package cli

import (
	"bufio"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestRestoreFiles has an ordinary user bring back what was removed and changed, from a snapshot
// and by the time.
func TestRestoreFiles(t *testing.T) {
	h := newUser(t)
	point := h.point(t, "mnt")
	h.run(t, "mount", point)
	h.shell(t, `set -e; cd "$1"; mkdir -p docs/old/deep; echo one >docs/a; echo two >docs/b; echo three >docs/old/deep/c
		mkdir -m 0 locked
		cp -a docs "$2/was"`, point, h.dir)
	h.run(t, "snapshot", "create", "before")
	h.shell(t, `set -e; cd "$1"; rm -r docs/old docs/a; echo other >docs/b; echo new >docs/d`, point)

	says := h.run(t, "restore-files", point+"/docs", "--from", "before", "--dry-run")
	for _, line := range []string{"from snapshot before:", "  comes back  " + point + "/docs/a", "  comes back  " + point + "/docs/old",
		"  to replace  " + point + "/docs/b, which stays as b.until-20", "2 to bring back, 1 to replace, 0 to get mode and owner, 0 as they were",
		"nothing was changed"} {
		if !strings.Contains(says, line) {
			t.Errorf("it does not say %q, but\n%s", line, says)
		}
	}
	if got, want := h.refused(t, 2, "restore-files", point+"/docs", "--from", "before"),
		"lcfs: bring back files: there is no terminal to ask for confirmation; run it with --yes"; got != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
	interruptQuestion(t, h, "restore-files", point+"/docs", "--from", "before")
	h.shell(t, `test "$(ls "$1/docs" | tr '\n' ' ')" = "b d "`, point)

	h.run(t, "restore-files", point+"/docs/old/deep/c", "--from", "before", "--yes") // alone
	h.shell(t, `test "$(cat "$1/docs/old/deep/c")" = three`, point)
	h.run(t, "restore-files", point+"/docs", "--from", "before", "--yes")
	h.shell(t, `test "$(cat "$1"/docs/b.until-20* "$1/docs/d" | tr '\n' ' ')" = "other new "`, point)
	h.shell(t, `set -e; cd "$1"; rm docs/d docs/b.until-*; diff -r docs "$2/was"`, point, h.dir)

	if says := h.run(t, "restore-files", point+"/docs", "--from", "0m", "--dry-run"); !strings.HasPrefix(says, "from snapshot before:") {
		t.Errorf("the last one up to now is not that with a name: %s", says)
	}
	h.run(t, "snapshot", "create")
	h.shell(t, `rm -r "$1/docs"`, point)
	h.run(t, "restore-files", point+"/docs", "--from", "0m", "--yes")
	h.shell(t, `diff -r "$1/docs" "$2/was"`, point, h.dir)
	h.run(t, "restore-files", point+"/docs", "--from", "latest", "--dry-run")
	restoreSameTime(t, h, point)
	chooseBesideName(t, h, point)
	restoreMovedPaths(t, h, point)
	restoreKilled(t, h, point)
	restoreHindered(t, h, point)
	wantText(t, h.refused(t, 2, "log", "--since", "2099-01-01", point), "lies in the future")
	for _, c := range []struct{ path, from, want string }{
		{"/docs", "2001-01-01", "find a snapshot: no snapshot was taken up to 2001-01-01 23:59; choose one by its name: "},
		{"/docs", "2099-01-01", `find a snapshot: "2099-01-01" lies in the future`},
		{"/docs", "nonsense", `find a snapshot: no snapshot has the name "nonsense", and that is not a time; choose one by its name: `},
		{"/locked/a", "before", "bring back @/mnt/locked/a: permission denied; "},
		{"/none", "before", "bring back @/mnt/none: snapshot before does not have it; 'ls' of .snapshots in a directory"},
	} {
		if got := h.refused(t, 1, "restore-files", point+c.path, "--from", c.from); !strings.HasPrefix(got, "lcfs: "+c.want) {
			t.Errorf("got %s\nwant lcfs: %s…", got, c.want)
		}
	}
	if got, want := h.refused(t, 1, "restore-files", point+"/docs", "--from", "before", "--snapshots", ".past"),
		"lcfs: find .past in @/mnt: no such file or directory; use a mount without --snapshots=off; "+
			"if 'lcfs snapshot schedule' shows another name, give that with --snapshots"; got != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
	h.run(t, "umount", point)
}

// restoreSameTime overwrites a file in docs, and gives the file its old time back.
func restoreSameTime(t *testing.T, h *home, point string) {
	t.Helper()
	h.run(t, "snapshot", "create", "good")
	h.shell(t, `set -e; cd "$1/docs"; printf ONE 1<>a; touch -r .snapshots/good/a a; chmod 600 b`, point)
	if says := h.run(t, "snapshot", "diff", "good", "now", point); !strings.Contains(says, "docs/a\n") {
		t.Errorf("snapshot diff does not list the file:\n%s", says)
	}
	const want = "0 brought back, 1 replaced, 1 with mode and owner of then, 1 as they were"
	if says := h.run(t, "restore-files", point+"/docs", "--from", "good", "--yes"); !strings.Contains(says, want) {
		t.Errorf("it does not say %q, but\n%s", want, says)
	}
	h.shell(t, `test "$(cat "$1/docs/a")" = one`, point)
}

// chooseBesideName gives a snapshot of the damage the name of an age, and tries all commands.
func chooseBesideName(t *testing.T, h *home, point string) {
	t.Helper()
	h.shell(t, `echo damage >"$1/docs/a"`, point)
	h.run(t, "snapshot", "create", "2h")
	for _, c := range []struct{ command, byTime, byName string }{
		{"log --since", "changed", "No changes found"},
		{"undo --by creator --dry-run --since", "no snapshot was taken up to", "nothing to undo"},
		{"restore-files --dry-run --from", "no snapshot was taken up to", "from snapshot 2h:"},
		{"snapshot diff", "no snapshot was taken up to", ""},
	} {
		const warning = "for that one, write .snapshots/2h"
		says, _ := h.command(append(strings.Fields(c.command), "2h", point+"/docs")...).CombinedOutput()
		if !strings.Contains(string(says), warning) || !strings.Contains(string(says), c.byTime) {
			t.Errorf("%s 2h says\n%s", c.command, says)
		}
		says, err := h.command(append(strings.Fields(c.command), ".snapshots/2h", point+"/docs")...).CombinedOutput()
		if err != nil || strings.Contains(string(says), warning) || !strings.Contains(string(says), c.byName) {
			t.Errorf("%s .snapshots/2h ends with %v, and says\n%s", c.command, err, says)
		}
	}
}

// restoreMovedPaths restores paths that lead to other files than they did.
func restoreMovedPaths(t *testing.T, h *home, point string) {
	t.Helper()
	shell := func(script string) { h.shell(t, `set -e; cd "$1"; `+script, point) }
	restore := func(path string) string {
		return h.run(t, "restore-files", point+path, "--from", "noon", "--yes")
	}
	shell(`mkdir -p thesis scrap far/away run-1 run-2; ln -s run-1 best; ln -s run-2 same
		for d in thesis scrap far/away run-1 run-2; do echo $d >$d/f; done
		mkdir pair; echo 1 >outside; ln outside pair/a; ln outside pair/b`)
	h.run(t, "snapshot", "create", "noon")
	shell(`mv thesis aside; mv scrap thesis; mv far/away near; echo bad >near/f; chmod 700 near
		ln -sfn run-2 best; echo work >run-2/f`)
	restore("/thesis")
	wantText(t, restore("/near"), point+"/near gets the files of its old path, "+point+"/far/away\n")
	for _, path := range []string{"/best/", "/best/f"} {
		wantText(t, h.refused(t, 1, "restore-files", point+path, "--from", "noon", "--yes"), "@/mnt/best, which has changed")
	}
	restore("/best")
	shell(`test "$(cat thesis/f near/f best/f run-2/f | xargs)" = "thesis far/away run-1 work"
		test $(stat -c %a near) = $(stat -c %a far)`)
	restore("/same/")
	shell(`test "$(cat run-2/f)" = run-2; cp -p outside new; mv new pair/a`)
	restore("/pair")
	shell(`test pair/a -ef outside -a pair/b -ef outside`)
}

// restoreKilled kills a restore of a database's directory at each step. Each run gets further.
func restoreKilled(t *testing.T, h *home, point string) {
	t.Helper()
	shell := func(script string) { h.shell(t, `set -e; cd "$1"; `+script, point) }
	shell(`mkdir -p shop/sub; cd shop; echo old >db; echo 1 >a; ln a b; ln a sub/c; ln -s a link; echo 2 >mode`)
	h.run(t, "snapshot", "create", "open")
	shell(`cd shop; echo new >db; echo journal >db-journal; rm -r a sub link; echo 3 >sub; chmod 600 mode`)
	restore := []string{"restore-files", point + "/shop", "--from", "open", "--yes"}
	wantText(t, h.run(t, append(restore, "--dry-run")...), "  new, stays  "+point+"/shop/db-journal\n")
	says, _ := h.command("restore-files", point+"/shop/db", "--from", "open", "--dry-run").CombinedOutput()
	wantText(t, string(says), "shop/db-journal is not restored")
	for round := 0; ; round++ {
		cmd := h.command(append(restore, "--exact")...)
		cmd.Env = append(cmd.Env, "LCFS_FAULT=undo."+[]string{"drafted", "stepped"}[round%2]+"=kill")
		says, err := cmd.CombinedOutput()
		if err == nil && round >= 4 {
			break
		} else if cmd.ProcessState.ExitCode() == 1 || err == nil || round > 20 {
			t.Fatalf("round %d ends with %v:\n%s", round, err, says)
		}
		shell(`cd shop; test "$(cat db)" = new -o ! -e db-journal`)
	}
	shell(`cd shop; diff -r --no-dereference -x '*.until-*' . .snapshots/open; test a -ef b -a a -ef sub/c
		test "$(cat db.*until-* db-journal.until-* | xargs)" = "new journal"`)
}

// restoreHindered restores despite a directory's mode or a quota, or follows the advice.
func restoreHindered(t *testing.T, h *home, point string) {
	t.Helper()
	shell := func(script string) { h.shell(t, `set -e; cd "$1"; `+script, point) }
	restore := func(path string, status int) string {
		cmd := h.command("restore-files", point+path, "--from", "free", "--yes")
		says, _ := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() != status || status != 0 && strings.Contains(string(says), "clean-up") {
			t.Errorf("the restore of %s ends with %v:\n%s", path, cmd.ProcessState, says)
		}
		return string(says)
	}
	h.run(t, "project", "create", point+"/full", "--quota", "10M")
	shell(`mkdir -p closed/sub fixed; echo 1 >closed/sub/f; echo 1 >fixed/f; chmod 555 fixed
		mkdir -p cache/mod; echo 1 | tee cache/f cache/mod/f; chmod 555 cache cache/mod
		mkdir team; mkdir -m 0 team/private team/lost; echo 1 >team/z
		head -c 6M /dev/urandom >full/f`)
	h.run(t, "snapshot", "create", "free")
	shell(`chmod 644 closed; echo 22 >fixed/f; head -c 6M /dev/urandom >full/f; sync full/f`)
	restore("/closed", 0)
	wantText(t, restore("/fixed/f", 1), point+"/fixed is read-only, and needs 'chmod u+w'")
	shell(`chmod u+w fixed`)
	wantText(t, restore("/fixed", 0), "clean-up")
	shell(`test "$(cat closed/sub/f fixed/f | xargs)" = "1 1"; test ! -w fixed`)
	wantText(t, restore("/full", 1), "raise the quota")

	shell(`chmod u+w cache; rm cache/f; echo 22 >cache/mod/f; chmod u-w cache`)
	killed := h.command("restore-files", point+"/cache", "--from", "free", "--yes")
	killed.Env = append(killed.Env, "LCFS_FAULT=undo.drafted=kill")
	_ = killed.Run()
	shell(`test -w cache/mod; test ! -w cache`)
	restore("/cache", 0)
	shell(`test "$(cat cache/f cache/mod/f | xargs)" = "1 1"; test ! -w cache/mod`)

	shell(`rmdir team/lost; echo 22 >team/z`)
	for _, option := range []string{"--dry-run", "--yes", "--json"} { // the last one has nothing to do
		says := h.refused(t, 1, "restore-files", point+"/team", "--from", "free", option)
		wantText(t, says, "2 paths cannot be compared")
		if strings.Count(says, "team/private: permission denied") != 1 {
			t.Errorf("%s does not name the closed directory once:\n%s", option, says)
		}
	}
	shell(`test "$(cat team/z)" = 1; test ! -e team/lost`)
	says, _ := h.command("restore-files", point+"/team", "--from", "free", "--json").Output()
	wantText(t, string(says), `"path": "`+point+`/team/private"`)
}

// interruptQuestion presses Ctrl-C when a command asks for confirmation.
func interruptQuestion(t *testing.T, h *home, args ...string) {
	t.Helper()
	cmd := h.command(args...)
	var stderr strings.Builder
	_, cmd.Stdin = openTerminal(t)
	cmd.Stderr = &stderr
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	defer time.AfterFunc(time.Minute, func() { _ = cmd.Process.Kill() }).Stop()
	asked, err := bufio.NewReader(out).ReadString('?')
	must(t, err)
	must(t, cmd.Process.Signal(os.Interrupt))
	if err := cmd.Wait(); err == nil || strings.Contains(asked, "replaced") ||
		!strings.Contains(stderr.String(), "nothing was changed") {
		t.Errorf("after Ctrl-C: %v\n%s\n%s", err, asked, stderr.String())
	}
}

// openTerminal returns both ends of a terminal, that of a person and that of a program.
func openTerminal(t *testing.T) (person, program *os.File) {
	t.Helper()
	person, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	must(t, err)
	t.Cleanup(func() { person.Close() })
	must(t, unix.IoctlSetPointerInt(int(person.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetInt(int(person.Fd()), unix.TIOCGPTN)
	must(t, err)
	program, err = os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|syscall.O_NOCTTY, 0)
	must(t, err)
	t.Cleanup(func() { program.Close() })
	return person, program
}

// TestRestoreFilesElsewhere has root restore a user's directory. While root is asked to confirm,
// the user replaces the directory with a link to a third user's. Only the changes shown to root may
// happen.
func TestRestoreFilesElsewhere(t *testing.T) {
	h := newHome(t)
	point := h.mount(t, "mnt")
	his, letter := point+"/user/dir", point+"/other/letter"
	h.write(t, "mnt/user/dir/file", "his")
	h.write(t, "mnt/other/letter", "not for him")
	must(t, os.Chmod(letter, 0o644))
	for _, path := range []string{point + "/user", his, his + "/file"} {
		must(t, os.Chown(path, nobody, nobody))
	}
	h.run(t, "snapshot", "create", "before")
	must(t, os.Chmod(letter, 0o600))
	must(t, os.Remove(his+"/file"))

	cmd := h.command("restore-files", his, "--from", "before")
	person, program := openTerminal(t)
	cmd.Stdin = program
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	said := bufio.NewReader(out)
	asked, err := said.ReadString('?')
	if err != nil {
		t.Fatalf("it does not ask: %s, %v", asked, err)
	}
	must(t, os.Rename(his, his+".away"))
	must(t, os.Symlink(point+"/other", his))
	_, err = person.WriteString("y\n")
	must(t, err)
	rest, _ := said.ReadString(0)
	if err := cmd.Wait(); err == nil || !strings.Contains(rest, "differs     "+his+": its type differs") {
		t.Errorf("it does not list the difference: %s%s%v", asked, rest, err)
	}

	var st syscall.Stat_t
	must(t, syscall.Lstat(letter, &st))
	if st.Mode&0o777 != 0o600 {
		t.Errorf("the file of somebody else can be read by all again: its mode is %o", st.Mode&0o777)
	}
	h.run(t, "umount", point)
}
