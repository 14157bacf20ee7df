package disk

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
)

// TestRewriteKilled kills a process while it writes a file anew. Nothing is left of the new one,
// and what an older release has left goes with the next write; what is another's stays.
func TestRewriteKilled(t *testing.T) {
	const in = "LCFS_TEST_REWRITE"
	if path := os.Getenv(in); path != "" {
		_ = Rewrite(path, func(w io.Writer) error {
			_, err := w.Write([]byte("secret"))
			must(t, err)
			os.Stdout.Close() // tells the parent
			select {}
		})
	}
	dir := t.TempDir()
	path := filepath.Join(dir, "a")
	must(t, Replace(path, []byte("old")))
	left := func(want ...string) {
		t.Helper()
		list, err := os.ReadDir(dir)
		must(t, err)
		var got []string
		for _, e := range list {
			got = append(got, e.Name())
		}
		if !slices.Equal(got, want) {
			t.Fatalf("there are %q, want %q", got, want)
		}
	}
	cmd := exec.Command(os.Args[0], "-test.run=^TestRewriteKilled$")
	cmd.Env = append(os.Environ(), in+"="+path)
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	_, err = io.ReadAll(out)
	must(t, err)
	must(t, cmd.Process.Kill())
	_ = cmd.Wait()
	if b, err := os.ReadFile(path); err != nil || string(b) != "old" {
		t.Fatalf("the file has %q, %v", b, err)
	}
	if f, err := createUnnamedTemp(dir); err == nil { // else it stays until the next write
		f.Close()
		left("a")
	}

	must(t, os.WriteFile(path+".tmp-17", []byte("secret"), 0o600))
	must(t, os.WriteFile(path+".tmp-notes", nil, 0o600))
	must(t, os.WriteFile(path+".tmp-18", nil, 0o644))
	must(t, os.Symlink(path, path+".tmp-19"))
	busy, name, err := createNamedTemp(path)
	must(t, err)
	must(t, Replace(path, []byte("new")))
	want := []string{"a", "a.tmp-18", "a.tmp-19", "a.tmp-notes", filepath.Base(name)}
	slices.Sort(want)
	left(want...)
	if b, err := os.ReadFile(path); err != nil || string(b) != "new" {
		t.Errorf("the file has %q, %v", b, err)
	}
	must(t, Unlock(busy))
	must(t, Replace(path, nil))
	left("a", "a.tmp-18", "a.tmp-19", "a.tmp-notes")
}
