package fs

import (
	"strings"
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

func takeTemporary(t *testing.T, v *Volume, tag string) (path, name string) {
	t.Helper()
	path, err := v.TakeTemporarySnapshot(bg, tag)
	must(t, err)
	return path, strings.TrimPrefix(path, ".snapshots/")
}

// TestTemporaryMounted has programs read a temporary snapshot by its path, and find it nowhere
// else.
func TestTemporaryMounted(t *testing.T) {
	cfg := newConfig(t)
	v, _, run := mountedWith(t, cfg)
	run("writing", `mkdir d; echo history >d/f`)
	takeSnapshot(t, v, "then")
	run("writing without a sync", `ls .snapshots >/dev/null; echo moment >d/f`)
	path, name := takeTemporary(t, v, "a tag")
	if _, err := v.snapshots.Find(bg, name); err != nil || strings.Contains(name, "tag") {
		t.Errorf("%q: %v", name, err)
	}
	run("looking", `echo later >d/f; p=`+path+`
test "$(cat $p/d/f)" = moment
test "$(cat d/$p/f)" = moment
cp -a d/$p copy
test "$(ls -A .snapshots | tr '\n' ' ')" = "latest then "
test "$(readlink .snapshots/latest)" = then
test "$(cat .snapshots/.backup/latest/d/f)" = history`)

	other := openVolume(t, cfg)
	if _, err := other.Snapshot(bg, name); lcfs.KindOf(err) != lcfs.NotFound {
		t.Errorf("another mount looks for it: %v", err)
	}
	if err := other.DropTemporarySnapshot(bg, "a tag"); lcfs.KindOf(err) != lcfs.NotFound {
		t.Errorf("another mount drops it: %v", err)
	}
	must(t, other.Close(bg))

	path, _ = takeTemporary(t, v, "a tag")
	run("reading the one that replaces it", `test "$(cat `+path+`/d/f)" = later`)
	if _, err := v.Snapshot(bg, name); lcfs.KindOf(err) != lcfs.NotFound {
		t.Errorf("the replaced one: %v", err)
	}
	must(t, v.DropTemporarySnapshot(bg, "a tag"))
	run("reading the copy", `test "$(cat copy/f)" = moment`)
}

func TestTemporaryRefused(t *testing.T) { memnet.Run(t, testTemporaryRefused) }

func testTemporaryRefused(t *testing.T) {
	cfg := newConfig(t)
	readOnly, off := cfg, cfg
	readOnly.ReadOnly, off.NoSnapshots = true, true
	for _, c := range []struct {
		cfg  Config
		tag  string
		want lcfs.Kind
	}{
		{cfg, "", lcfs.Invalid}, {cfg, strings.Repeat("x", 129), lcfs.Invalid},
		{readOnly, "x", lcfs.NotPermitted}, {off, "x", lcfs.Unsupported},
	} {
		v := openVolume(t, c.cfg)
		if _, err := v.TakeTemporarySnapshot(bg, c.tag); lcfs.KindOf(err) != c.want {
			t.Errorf("tag %q: %v, want %v", c.tag, err, c.want)
		}
		must(t, v.Close(bg))
	}
}

// TestTemporaryAcrossRotation changes the volume's key while a member reads a temporary snapshot.
// The mount that retires the old key does not see that snapshot.
func TestTemporaryAcrossRotation(t *testing.T) { memnet.Run(t, testTemporaryAcrossRotation) }

func testTemporaryAcrossRotation(t *testing.T) {
	cfg := newConfig(t)
	v := openVolume(t, cfg)
	storeFile(t, v, "a", "under the old key")
	theirs := addMember(t, v, cfg, "driver")
	must(t, v.SetOwnManager(bg, "", theirs.Keys.Recipient(), theirs.Keys.MemberKey()))
	driver := openVolume(t, theirs)
	_, name := takeTemporary(t, driver, "tag")
	must(t, v.Rotate(bg))
	harness.Await(t, "the end of the old key", func() bool {
		_, oldest := driver.Keyring().Epochs()
		return oldest > 1
	})
	s, err := driver.Snapshot(bg, name)
	must(t, err)
	if got := describeTree(t, s, lcfs.RootIno, "", map[string]string{}); len(got) != 1 {
		t.Errorf("the snapshot has %v", got)
	}
	must(t, driver.DropTemporarySnapshot(bg, "tag"))
	must(t, driver.Close(bg))
	must(t, v.Close(bg))
}
