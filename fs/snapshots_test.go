package fs

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"testing"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops/opstest"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// reads is what a volume and its snapshots have in common.
type reads interface {
	GetAttr(context.Context, lcfs.Ino) (Attr, error)
	Lookup(context.Context, lcfs.Ino, string) (Attr, error)
	List(context.Context, lcfs.Ino) ([]metadata.Entry, lcfs.Ino, error)
	Readlink(context.Context, lcfs.Ino) ([]byte, error)
	ListXattr(context.Context, lcfs.Ino) ([]string, error)
	GetXattr(context.Context, lcfs.Ino, string) ([]byte, error)
	Open(context.Context, lcfs.Ino, bool) (File, error)
	Read(context.Context, File, int64, []byte) (int, error)
	Release(lcfs.Ino)
	Seek(context.Context, lcfs.Ino, int64, bool) (int64, error)
}

var (
	_ reads = (*Files)(nil)
	_ reads = (*Snapshot)(nil)
)

// describeTree describes all that is below a directory, by path.
func describeTree(t *testing.T, v reads, dir lcfs.Ino, path string, all map[string]string) map[string]string {
	t.Helper()
	list, _, err := v.List(bg, dir)
	must(t, err)
	for _, e := range list {
		a, err := v.Lookup(bg, dir, e.Name)
		must(t, err)
		again, err := v.GetAttr(bg, e.Ino)
		must(t, err)
		a.Trust, a.Read, again.Trust, again.Read = 0, 0, 0, 0
		if fmt.Sprint(a) != fmt.Sprint(again) {
			t.Errorf("%s is %+v by its name, %+v by its number", e.Name, a, again)
		}
		what := fmt.Sprintf("%+v", a)
		attrs, err := v.ListXattr(bg, e.Ino)
		must(t, err)
		for _, name := range slices.Sorted(slices.Values(attrs)) {
			value, err := v.GetXattr(bg, e.Ino, name)
			must(t, err)
			what += fmt.Sprintf(" %s=%q", name, value)
		}
		switch {
		case a.IsDir():
			describeTree(t, v, e.Ino, path+"/"+e.Name, all)
		case a.IsFile():
			what += describeContent(t, v, &a)
		case a.Mode&meta.TypeMask == meta.TypeSymlink:
			target, err := v.Readlink(bg, e.Ino)
			must(t, err)
			what += " -> " + string(target)
		}
		all[path+"/"+e.Name] = what
	}
	return all
}

// describeContent describes a file's bytes, and where they are.
func describeContent(t *testing.T, v reads, a *Attr) (what string) {
	f, err := v.Open(bg, a.Ino, false)
	must(t, err)
	defer v.Release(a.Ino)
	for end := int64(0); ; {
		start, err := v.Seek(bg, a.Ino, end, false)
		if lcfs.KindOf(err) == lcfs.RangeInvalid {
			return what
		}
		must(t, err)
		end, err = v.Seek(bg, a.Ino, start, true)
		must(t, err)
		p := make([]byte, end-start)
		if n, err := v.Read(bg, f, start, p); err != nil || n != len(p) {
			t.Fatalf("%d of %d bytes, %v", n, len(p), err)
		}
		what += fmt.Sprintf(" %d-%d: %x", start, end, sha256.Sum256(p))
	}
}

// takeSnapshot has the masters take one of all that a volume has.
func takeSnapshot(t *testing.T, v *Volume, name string) {
	t.Helper()
	must(t, v.ops.Persist(bg))
	conn, err := v.cfg.Network.DialMaster(v.cfg.Masters[0], v.cfg.Identity)
	must(t, err)
	defer conn.Close()
	_, err = wire.NewAdminClient(conn).TakeSnapshot(bg, &wire.TakeSnapshotRequest{Name: name})
	must(t, err)
}

func checkSameTree(t *testing.T, name string, got, want map[string]string) {
	t.Helper()
	for path := range maps.Keys(want) {
		if got[path] != want[path] {
			t.Errorf("%s: %s is\n%s, want\n%s", name, path, got[path], want[path])
		}
	}
	if len(got) != len(want) {
		t.Errorf("%s has %d names, want %d", name, len(got), len(want))
	}
}

// TestSnapshots takes snapshots between random changes. Each shows the volume as it was, also to
// another mount, and when the key has changed since.
func TestSnapshots(t *testing.T) { memnet.Run(t, testSnapshots) }

func testSnapshots(t *testing.T) {
	t.Log("seed", *seed)
	cfg := newConfig(t)
	v := openVolume(t, cfg)
	waitFor(t, v, true)
	w := opstest.New(*seed, 0, []lcfs.Ino{lcfs.RootIno}, v.ops)
	want := map[string]map[string]string{}
	for i := range 4 {
		for range *steps / 4 {
			must(t, w.Step())
		}
		name := fmt.Sprint("s", i)
		takeSnapshot(t, v, name)
		want[name] = describeTree(t, v.ops, lcfs.RootIno, "", map[string]string{})
	}
	check := func(v *Volume) {
		t.Helper()
		list, err := v.Snapshots(bg)
		if err != nil || len(list) != len(want) {
			t.Fatalf("there are %+v, %v", list, err)
		}
		for name := range want {
			s, err := v.Snapshot(bg, name)
			must(t, err)
			checkSameTree(t, name, describeTree(t, s, lcfs.RootIno, "", map[string]string{}), want[name])
		}
	}
	if len(want["s3"]) < 5 {
		t.Errorf("the last snapshot has only %v", want["s3"])
	}
	for range *steps {
		must(t, w.Step())
	}
	check(v)
	if _, err := v.Snapshot(bg, "none"); lcfs.KindOf(err) != lcfs.NotFound {
		t.Errorf("a snapshot that does not exist gives %v", err)
	}
	must(t, w.Check(v.ops))
	must(t, v.Rotate(bg))
	harness.Await(t, "the end of the old key", func() bool {
		write, oldest := v.Keyring().Epochs()
		return oldest == write && write > 1
	})
	takeSnapshot(t, v, "later") // of which all is under the new key, or it would not open
	want["later"] = describeTree(t, v.ops, lcfs.RootIno, "", map[string]string{})
	other := openVolume(t, cfg)
	check(other)
	must(t, other.Close(bg))
	must(t, v.Close(bg))
}

// TestVerifySnapshot checks the bytes of a file that only a snapshot has, and says where they are.
func TestVerifySnapshot(t *testing.T) { memnet.Run(t, testVerifySnapshot) }

func testVerifySnapshot(t *testing.T) {
	v := openVolume(t, newConfig(t))
	defer func() { must(t, v.Close(bg)) }()
	storeFile(t, v, "a", "some content")
	takeSnapshot(t, v, "then")
	must(t, v.ops.Unlink(bg, lcfs.RootIno, "a"))
	c, err := v.Contents(bg, ".snapshots/then")
	must(t, err)
	if c.Files != 1 || len(c.Chunks) != 1 || len(c.Faults) > 0 {
		t.Fatalf("%+v", c)
	}
	if r, err := v.Verify(bg, c.Chunks); err != nil || r.Good == 0 || r.Damaged+r.Missing > 0 {
		t.Errorf("%+v, %v", r, err)
	}
	if files, err := v.Damaged(bg, ".snapshots/latest", c.Chunks); err != nil || len(files) > 0 {
		t.Errorf("damaged are %q, %v", files, err)
	}
	if info, err := v.Info(bg, ".snapshots/then/a"); err != nil || info.Size != 12 || len(info.Chunks) != 1 {
		t.Errorf("%+v, %v", info, err)
	}
	storeFile(t, v, "b", "")
	for path, want := range map[string]lcfs.Kind{
		".snapshots": lcfs.Invalid, ".snapshots/other": lcfs.NotFound, ".snapshots/then/b": lcfs.NotFound,
		"a": lcfs.NotFound, "b/.snapshots": lcfs.NotDir} {
		if _, err := v.Contents(bg, path); lcfs.KindOf(err) != want {
			t.Errorf("%s: %v, want %v", path, err, want)
		}
	}
}
