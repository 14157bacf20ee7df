package fs

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/klauspost/compress/zstd"

	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/test/harness/memnet"
)

// TestFirstRelease opens what a mount of the first release has left in its --data-dir and
// --state-dir. From then on it has snapshots, also after a restart.
func TestFirstRelease(t *testing.T) {
	dir := t.TempDir()
	unpackArchive(t, filepath.Join("testdata", "first-release.tar.zst"), dir)
	key, err := keys.LoadIdentity(filepath.Join(dir, "volume.key"))
	must(t, err)
	for life := range 2 {
		t.Run(fmt.Sprint("life ", life+1), func(t *testing.T) {
			memnet.Run(t, func(t *testing.T) { testFirstRelease(t, dir, key, life) })
		})
	}
}

func testFirstRelease(t *testing.T, dir string, key *keys.Identity, life int) {
	const old = "the first release wrote this\n"
	cfg := clusterIn(t, filepath.Join(dir, "data"))
	cfg.Keys = key
	v := openVolume(t, cfg)
	if life == 0 {
		if got := readLetter(t, v.Files()); got != old {
			t.Errorf("the file has %q", got)
		}
		takeSnapshot(t, v, "first")
		a := letterAt(t, v.Files())
		f, err := v.Files().Open(bg, a.Ino, false)
		must(t, err)
		must(t, v.Files().Write(bg, f, 0, []byte("THE")))
		v.Files().Release(a.Ino)
		must(t, v.Sync(bg))
	}
	if got := readLetter(t, v.Files()); got != "THE"+old[3:] {
		t.Errorf("the file has %q", got)
	}
	s, err := v.Snapshot(bg, "first")
	must(t, err)
	if got := readLetter(t, s); got != old {
		t.Errorf("the file in the snapshot has %q", got)
	}
	must(t, v.Close(bg))
}

func letterAt(t *testing.T, f reads) Attr {
	t.Helper()
	dir, err := f.Lookup(bg, lcfs.RootIno, "docs")
	must(t, err)
	a, err := f.Lookup(bg, dir.Ino, "letter")
	must(t, err)
	return a
}

func readLetter(t *testing.T, f reads) string {
	t.Helper()
	a := letterAt(t, f)
	open, err := f.Open(bg, a.Ino, false)
	must(t, err)
	defer f.Release(a.Ino)
	text := make([]byte, a.Size)
	n, err := f.Read(bg, open, 0, text)
	must(t, err)
	return string(text[:n])
}

// unpackArchive extracts an archive of directories and files.
func unpackArchive(t *testing.T, archive, dir string) {
	t.Helper()
	f, err := os.Open(archive)
	must(t, err)
	defer f.Close()
	z, err := zstd.NewReader(f)
	must(t, err)
	defer z.Close()
	for in := tar.NewReader(z); ; {
		h, err := in.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		must(t, err)
		name := filepath.Join(dir, filepath.FromSlash(h.Name))
		if h.Typeflag == tar.TypeDir {
			must(t, os.MkdirAll(name, 0o700))
			continue
		}
		to, err := os.OpenFile(name, os.O_CREATE|os.O_WRONLY, 0o600)
		must(t, err)
		_, err = io.Copy(to, in)
		must(t, errors.Join(err, to.Close()))
	}
}
