package lossfs

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestMain(m *testing.M) {
	Main()
	os.Exit(m.Run())
}

const size = 16 * sector

// TestLose changes files and names in every way, with and without syncing, and looks at
// what is left without power.
func TestLose(t *testing.T) {
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("mounting needs root")
	}
	disk := Mount(t)
	for seed := range uint64(12) { // 0 takes everything back
		dir := filepath.Join(disk.Dir, string(rune('a'+seed)))
		at := func(name string) string { return filepath.Join(dir, name) }
		must(t, os.Mkdir(dir, 0o755))
		must(t, os.Mkdir(at("sub"), 0o755))
		for _, name := range []string{"kept", "removed", "renamed", "replaced", "cut", "other"} {
			fillFile(t, at(name), 1, size, true)
		}
		syncDir(t, dir)
		syncDir(t, disk.Dir)

		fillFile(t, at("synced"), 1, size, true) // its name is not
		fillFile(t, at("kept"), 2, size, false)
		fillFile(t, at("other"), 2, size, true)
		must(t, os.Remove(at("removed")))
		must(t, os.Rename(at("renamed"), at("sub/renamed")))
		fillFile(t, at("new"), 3, size, true)
		must(t, os.Rename(at("new"), at("replaced")))
		must(t, os.Truncate(at("cut"), sector))
		fillFile(t, at("sub/new"), 1, size, false)
		must(t, os.Mkdir(at("newdir"), 0o755))

		name := filepath.Base(dir)
		disk.Clone(name, name+"-cut", false, seed)
		disk.Clone(name, name+"-killed", true, 0)
		if got := readTree(t, dir+"-killed"); !maps.EqualFunc(got, readTree(t, dir), bytes.Equal) {
			t.Errorf("a copy with power has lost something: %v", fileLengths(got))
		}
		disk.Lose(seed)
		for _, dir := range []string{dir, dir + "-cut", dir + "-killed"} {
			t.Run(filepath.Base(dir), func(t *testing.T) { checkLoss(t, seed, readTree(t, dir)) })
		}
	}
}

func checkLoss(t *testing.T, seed uint64, got map[string][]byte) {
	if other := bytes.Repeat([]byte{2}, size); !bytes.Equal(got["other"], other) {
		t.Errorf("seed %d: synced bytes are gone", seed)
	}
	for s := range 16 { // a sector is whole
		if p := got["kept"][s*sector : (s+1)*sector]; bytes.Count(p, p[:1]) != sector || p[0] != 1 && p[0] != 2 {
			t.Errorf("seed %d: sector %d is torn", seed, s)
		}
	}
	_, renamed := got["renamed"]
	if _, to := got["sub/renamed"]; renamed == to {
		t.Errorf("seed %d: half a rename", seed)
	}
	if p := got["replaced"]; len(p) != size || p[0] != 1 && p[0] != 3 {
		t.Errorf("seed %d: half a replacement: %d bytes", seed, len(p))
	}
	if seed > 0 {
		return
	}
	want := map[string][]byte{"sub": nil, "other": got["other"]}
	for _, name := range []string{"kept", "removed", "renamed", "replaced", "cut"} {
		want[name] = bytes.Repeat([]byte{1}, size)
	}
	if !maps.EqualFunc(got, want, bytes.Equal) {
		t.Errorf("left without power: %v", fileLengths(got))
	}
}

// TestFail lets the power fail with a certain change.
func TestFail(t *testing.T) {
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("mounting needs root")
	}
	disk := Mount(t)
	failed := disk.FailAfter(3)
	a, b := filepath.Join(disk.Dir, "a"), filepath.Join(disk.Dir, "b")
	must(t, os.Mkdir(a, 0o755))
	syncDir(t, disk.Dir)
	late := make(chan error)
	go func() { late <- os.Mkdir(b, 0o755) }()
	<-failed
	select {
	case err := <-late:
		t.Fatalf("a change returned without power: %v", err)
	default:
	}
	disk.Lose(0)
	if err := <-late; !errors.Is(err, unix.EIO) {
		t.Errorf("the change gave %v", err)
	}
	if got := readTree(t, disk.Dir); len(got) != 1 {
		t.Errorf("left: %v", fileLengths(got))
	}
}

// TestRemovedDir syncs that a directory was removed, which has to mean all that was in it.
func TestRemovedDir(t *testing.T) {
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("mounting needs root")
	}
	disk := Mount(t)
	dir := filepath.Join(disk.Dir, "dir")
	must(t, os.Mkdir(dir, 0o755))
	fillFile(t, filepath.Join(dir, "file"), 1, size, true)
	syncDir(t, dir)
	must(t, os.RemoveAll(dir))
	syncDir(t, disk.Dir)
	disk.Lose(0)
	if got := readTree(t, disk.Dir); len(got) != 0 {
		t.Errorf("left: %v", fileLengths(got))
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fillFile fills a file with the same byte.
func fillFile(t *testing.T, path string, b byte, n int, synced bool) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o644)
	must(t, err)
	defer f.Close()
	_, err = f.Write(bytes.Repeat([]byte{b}, n))
	must(t, err)
	if synced {
		must(t, f.Sync())
	}
}

func syncDir(t *testing.T, dir string) {
	t.Helper()
	d, err := os.Open(dir)
	must(t, err)
	must(t, d.Sync())
	must(t, d.Close())
}

// readTree returns all names below dir, and the bytes of the files.
func readTree(t *testing.T, dir string) map[string][]byte {
	t.Helper()
	all := map[string][]byte{}
	must(t, filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		if name, _ := filepath.Rel(dir, path); err == nil && path != dir {
			all[name] = nil
			if !d.IsDir() {
				all[name], err = os.ReadFile(path)
			}
		}
		return err
	}))
	return all
}

func fileLengths(all map[string][]byte) map[string]int {
	n := map[string]int{}
	for name, p := range all {
		n[name] = len(p)
	}
	return n
}
