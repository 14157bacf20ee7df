package fs

import (
	"bufio"
	"os"
	"os/exec"
	"testing"
)

// mountNewVolume returns an open volume that is mounted, and a function that runs a shell script
// there; $2 is a directory elsewhere.
func mountNewVolume(t *testing.T) (v *Volume, dir string, run func(what, script string)) {
	t.Helper()
	return mountedWith(t, newConfig(t))
}

// mountedWith is like mountNewVolume, for a volume that exists.
func mountedWith(t *testing.T, cfg Config) (v *Volume, dir string, run func(what, script string)) {
	t.Helper()
	needFUSE(t)
	v, dir = openVolume(t, cfg), t.TempDir()
	elsewhere := t.TempDir()
	m, err := v.Mount(dir, false, false)
	must(t, err)
	t.Cleanup(func() {
		must(t, m.Unmount())
		must(t, v.Close(bg))
	})
	return v, dir, func(what, script string) {
		t.Helper()
		cmd := exec.Command("sh", "-c", "set -e; cd \"$1\"; "+script, "sh", dir, elsewhere)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", what, err, out)
		}
	}
}

// TestPastMounted has programs find everything that was in snapshots, and bring it back.
func TestPastMounted(t *testing.T) {
	v, _, run := mountNewVolume(t)
	// all that tar knows of: also modes, owners, times, which names are the same file
	const sum = `sum() { tar --sort=name --xattrs --acls -C "$1" -cf - . | sha256sum; }; `
	run("making a tree", `
mkdir -p d/sub/deep d/empty
echo small >d/small; head -c 3000000 /dev/urandom >d/sub/large; ln d/small d/sub/deep/link; ln -s ../small d/sub/sym
truncate -s 5M d/holes; printf middle | dd of=d/holes bs=1 seek=2000000 conv=notrunc status=none
chmod 4750 d/small; chmod 1777 d/empty; touch -d 2001-02-03 d/sub/large
if command -v setfacl setfattr; then
	setfacl -m u:1234:rwx d/small; setfacl -d -m g:99:rx d/sub; setfattr -n user.note -v text d/sub/large
fi
cp -a d "$2/"`)
	takeSnapshot(t, v, "then")
	run("noting what it is", sum+`sum d >"$2/sum"`)
	run("changing all of it", `
if command -v setfacl setfattr; then setfacl -b d/small d/sub; setfattr -x user.note d/sub/large; fi
echo other >d/small; echo more >>d/sub/large; rm d/holes d/sub/deep/link; mv d/sub d/moved; chmod 700 d/empty
ln -sf elsewhere d/moved/sym; echo new >d/new; mkdir later`)
	takeSnapshot(t, v, "newer")
	run("comparing", sum+`
sum d/.snapshots/then | cmp - "$2/sum"
sum .snapshots/then/d | cmp - "$2/sum"
diff -r --no-dereference d/.snapshots/then "$2/d"
diff -r --no-dereference d/.snapshots/newer d
cmp d/.snapshots/then/small d/.snapshots/then/sub/deep/link
test "$(stat -c %i d/.snapshots/then/small)" != "$(stat -c %i d/small)"
test "$(stat -c %b d/.snapshots/then/holes)" -lt 1000`)
	run("standing where others come by another way", `
cd .snapshots/then/d/sub; ls "$1/d/.snapshots/then/sub" >/dev/null
test "$(pwd -P)" = "$(cd "$1" && pwd -P)/.snapshots/then/d/sub"`)
	run("bringing back", `
cp -a d/.snapshots/then/small d/small; cmp d/small "$2/d/small"
cp -a .snapshots/then/d back; diff -r --no-dereference back "$2/d"
ls d/moved/.snapshots/then/deep >/dev/null`)
	now, err := v.Info(bg, "d/moved/large")
	must(t, err)
	back, err := v.Info(bg, "back/sub/large")
	must(t, err)
	if now.Extents[0].Chunk != back.Extents[0].Chunk || now.Extents[0].At != back.Extents[0].At {
		t.Errorf("what cp brings back has bytes of its own: %+v, and %+v", back.Extents, now.Extents)
	}
	run("removing", `rm -rf d; ! test -e d; rmdir later; diff -r --no-dereference .snapshots/then/d "$2/d"`)
}

// TestPastRefuses has programs look for snapshots, and try to change them.
func TestPastRefuses(t *testing.T) {
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("the kernel refuses users other than root before it asks the mount")
	}
	v, _, run := mountNewVolume(t)
	run("making a tree", `mkdir -p d/sub; echo small >d/sub/small`)
	takeSnapshot(t, v, "then")
	run("changing it", `mkdir later; echo new >d/new`)
	takeSnapshot(t, v, "newer")
	run("looking", `
test "$(ls -A | tr '\n' ' ')" = "d later "
test "$(ls .snapshots | tr '\n' ' ')" = "latest newer then "
ls -la .snapshots >/dev/null
test "$(ls later/.snapshots | tr '\n' ' ')" = "latest newer "
! test -e later/.snapshots/then
test "$(readlink d/.snapshots/latest)" = newer
test "$(find . | grep -c snapshots)" = 0
test "$(find .snapshots/then -type f)" = .snapshots/then/d/sub/small
df .snapshots/then >/dev/null
cd d/.snapshots/then/sub; test "$(pwd -P)" = "$(cd "$1" && pwd -P)/d/.snapshots/then/sub"
cd ../..; ls newer/new >/dev/null; cd ..; ls new >/dev/null`)
	run("changing", `
refused() { if out=$("$@" 2>&1); then echo "$* succeeds"; exit 1; fi
	case $out in *"$want"*) ;; *) echo "$out"; exit 1;; esac; }
want="Read-only file system"
for p in .snapshots/then/x .snapshots/x; do refused touch $p; refused mkdir $p; refused mkfifo $p; refused mv d/new $p; done
f=.snapshots/then/d/sub/small
refused rm -f $f; refused rmdir .snapshots; refused mv .snapshots x; refused mv $f .; refused ln $f x
refused chmod 600 $f; refused truncate -s 0 $f; refused sh -c "echo x >>$f"
want=exist
refused mkdir .snapshots; refused ln -s -T x .snapshots; refused mv -T later .snapshots
flock $f true; exec 3<$f; flock -s 3`)
}

// TestLatestStays takes a snapshot while a program reads the latest.
func TestLatestStays(t *testing.T) {
	v, dir, run := mountNewVolume(t)
	run("writing", `echo 1 >f`)
	takeSnapshot(t, v, "first")
	cmd := exec.Command("sh", "-c", `cd "$1/.snapshots"
while read f <latest/f; do echo "$f $(cat latest/f)"; read go || break; done`, "sh", dir)
	in, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	lines := bufio.NewScanner(out)
	says := func(want string) {
		t.Helper()
		if lines.Scan(); lines.Text() != want {
			t.Errorf("a program and its child read %q, want %q", lines.Text(), want)
		}
	}
	says("1 1")
	run("writing", `echo 2 >f`)
	takeSnapshot(t, v, "second")
	_, _ = in.Write([]byte("\n"))
	says("1 2")
	must(t, in.Close())
	must(t, cmd.Wait())
}

// TestSnapshotsByTime has programs use .utc beside the names of the same snapshots.
func TestSnapshotsByTime(t *testing.T) {
	v, _, run := mountNewVolume(t)
	run("writing", `test -z "$(ls .snapshots/.utc)"; mkdir d; echo 1 >d/f
		ln -s d/f down; ln -s "$2" absolute; ln -s d/../.. up`)
	takeSnapshot(t, v, "first")
	run("writing", `echo 2 >d/f; mkdir later`)
	takeSnapshot(t, v, "second")
	run("reading", `test "$(cat .snapshots/.utc/@GMT-*/d/f d/.snapshots/.utc/*/f | xargs)" = "1 2 1 2"
		test "$(ls -A .snapshots | xargs)" = "first latest second"
		test "$(ls later/.snapshots/.utc)" = "$(ls .snapshots/.utc | tail -1)"
		cd .snapshots/.utc/"$(ls .snapshots/.utc | head -1)"
		test "$(cat down ../../first/down | xargs)" = "1 1"
		case $(pwd -P) in */.utc/@GMT-*) ;; *) false; esac
		test -e ../../first/absolute/ -a -e ../../first/up/ -a ! -e absolute/ -a ! -e up/
		if touch d/f || mkdir ../new; then false; fi`)
}
