package fs

import (
	"bufio"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// perlLoop makes perl run each line of its input, as a shell does. It stands for a backup program.
const perlLoop = `perl -e '$| = 1; sub cat { open my $f, "<", shift or return print "$!\n"; print <$f> }
eval, print $@ while <STDIN>'`

// startDialogue starts a shell or perlLoop by a script in dir. The returned function has that
// process run a line, and compares the one line that it prints.
func startDialogue(t *testing.T, dir, script string) (prints func(line, want string)) {
	t.Helper()
	cmd := exec.Command("sh", "-c", `cd "$1" && export M="$PWD" && `+script, "sh", dir)
	in, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	cmd.Stderr = cmd.Stdout
	must(t, cmd.Start())
	t.Cleanup(func() {
		must(t, in.Close())
		must(t, cmd.Wait())
	})
	lines := bufio.NewScanner(out)
	return func(line, want string) {
		t.Helper()
		_, err := fmt.Fprintln(in, line)
		must(t, err)
		if lines.Scan(); lines.Text() != want {
			t.Errorf("%s prints %q, want %q", line, lines.Text(), want)
		}
	}
}

// TestShellGetsNewest has shells that stay open enter latest after each new snapshot.
func TestShellGetsNewest(t *testing.T) {
	v, dir, run := mountNewVolume(t)
	shells := []func(line, want string){startDialogue(t, dir, "exec sh"), startDialogue(t, dir, "exec bash")}
	for _, day := range []string{"monday", "tuesday", "wednesday"} {
		run("writing", "echo "+day+" >f")
		takeSnapshot(t, v, day)
		for _, prints := range shells {
			prints(`cd "$M/.snapshots/latest" && cat f`, day)
			prints(`read f <f && echo "$f" *`, day+" f")
			prints(`echo "$M"/.snapshots/latest/* >/dev/null; cat ../monday/f`, "monday")
			prints(`basename "$(realpath "$M/.snapshots/latest")"`, day)
		}
	}
	if _, err := v.Info(bg, ".snapshots/.backup/latest/f"); err != nil {
		t.Errorf("commands do not find a file in the shell's directory: %v", err)
	}
}

// TestBackupKeepsMoment takes a snapshot while programs read, and has others enter the new one.
func TestBackupKeepsMoment(t *testing.T) {
	v, dir, run := mountNewVolume(t)
	run("writing", `mkdir d; echo 1 >d/f; touch -d 2001-02-03 d/f`)
	takeSnapshot(t, v, "first")
	const link, backup = `cat "$ENV{M}/.snapshots/latest/d/f"`, `cat "$ENV{M}/.snapshots/.backup/latest/d/f"`
	byPath := startDialogue(t, dir, "exec "+perlLoop)
	byPath(link, "1")
	byPath(backup, "1")
	inside := startDialogue(t, dir, "cd .snapshots/latest && exec "+perlLoop)
	inside(`print "ready\n"`, "ready")
	left := startDialogue(t, dir, "cd .snapshots/latest && exec "+perlLoop)
	left(`cat "d/f"; chdir "/"`, "1")
	shell := startDialogue(t, dir, "exec sh")
	shell(`cd .snapshots/latest && cat d/f`, "1")

	run("writing", `echo 2 >d/f; touch -d 2001-02-03 d/f`)
	takeSnapshot(t, v, "second")
	const enterNewest = `cd .snapshots/latest; test "$(cat d/f)" = 2`
	for _, prints := range []func(line, want string){byPath, inside, left} {
		run("entering the newest", enterNewest)
		prints(backup, "1")
	}
	byPath(link, "1")
	inside(`cat "d/f"`, "1")
	run("entering the newest", enterNewest)
	shell(`env pwd -P | sed 's|.*/.snapshots/||'`, ".backup/latest")
	shell(`cat "$(env pwd -P)/d/f"`, "1")
	// diff and du read a file only once if they find its inode number twice
	shell(`for other in "$M" ../second "$M/.snapshots/latest"; do diff -rq . "$other/"; done | wc -l`, "3")
	shell(`du -a . ../first/ ../second/ "$M" | grep -c /f$`, "4")
}

// TestTwoBackups has two programs read different snapshots by the same path at the same time.
func TestTwoBackups(t *testing.T) {
	v, dir, run := mountNewVolume(t)
	var readers []func(line, want string)
	const path = `"$ENV{M}/.snapshots/.backup/latest/d/f"`
	for _, n := range []string{"0", "1"} {
		run("writing", "mkdir -p d; echo "+n+" >d/f")
		takeSnapshot(t, v, n)
		prints := startDialogue(t, dir, "exec "+perlLoop)
		prints("cat "+path, n)
		readers = append(readers, prints)
	}
	for n, prints := range readers {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			t.Parallel()
			prints(`for (1..500) { $got{open(F, "<", `+path+`) ? <F> : $!}++ } print map({ s/\n//r } %got), "\n"`,
				fmt.Sprint(n, "500"))
		})
	}
}

// TestSnapshotNamedBackup has a snapshot with the name of the directory for backups.
func TestSnapshotNamedBackup(t *testing.T) {
	v, _, run := mountNewVolume(t)
	run("writing", `echo 1 >f`)
	takeSnapshot(t, v, ".backup")
	run("writing", `echo 2 >f`)
	takeSnapshot(t, v, "second")
	run("reading", `cd .snapshots/latest; test "$(cat f ../.backup/f | xargs)" = "2 1"`)
}

// TestIncrementalTar has tar store only the changes, and all of them: also a change between a
// snapshot and the start of its tar, and also after the volume was opened again.
func TestIncrementalTar(t *testing.T) {
	cfg := newConfig(t)
	cfg.TarRuns = filepath.Join(t.TempDir(), "tar-runs")
	archives := t.TempDir()
	for _, night := range []struct{ name, before, between, want string }{
		{"first", "mkdir d; for f in same late next; do echo 1 >d/$f; done", "echo 2 >d/late", "late next same"},
		{"second", "echo 2 >d/next; echo 1 >d/new", "", "late new next"},
		{"third", "", "", ""},
	} {
		t.Run(night.name, func(t *testing.T) {
			v, _, run := mountedWith(t, cfg)
			run("writing", night.before)
			takeSnapshot(t, v, night.name)
			run("writing", night.between)
			run("backing up", `cd .snapshots/latest
tar --listed-incremental=`+archives+`/list --no-check-device -cf `+archives+`/tar .`)
			out, err := exec.Command("sh", "-c", `tar -tf "$1/tar" | sed 's|.*/||' | sort`, "sh", archives).Output()
			must(t, err)
			if got := strings.Join(strings.Fields(string(out)), " "); got != night.want {
				t.Errorf("tar has stored %q, want %q", got, night.want)
			}
		})
	}
}
