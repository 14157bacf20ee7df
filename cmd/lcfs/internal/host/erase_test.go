package host

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"lcfs/pkg/lcfs"
)

// TestErase interrupts the erasure after each file. Only the server's files go.
func TestErase(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	t.Chdir(t.TempDir())
	foreign := []string{"disk/chunks/01/notes", "disk/photo", "outside/01-5.chunk"}
	for _, path := range append([]string{"disk/id", "disk/VERSION", "disk/lock", "disk/masters.tmp-12", "disk/index/01",
		"disk/disk-id", "disk/mount-roots",
		"disk/chunks/01/01.chunk", "disk/chunks/02/02.shard", "disk/quarantine/02-5.shardleaves"}, foreign...) {
		must(os.MkdirAll(filepath.Dir(path), 0o700))
		must(os.WriteFile(path, fmt.Appendf(nil, "lcfs://%s/chunkserver/one\n", lcfs.ClusterID{1}), 0o600))
	}
	must(os.Symlink("../outside", "disk/trash"))
	var kept []string
	for run := 0; run == 0 || IsHalfErased("disk"); run++ {
		d, err := OpenServerDir("disk")
		if d == nil || d.Server != "one" || d.Marked != (run > 0) {
			t.Fatalf("run %d finds %+v, %v", run, d, err)
		}
		must(d.Lock())
		if run == 0 {
			second, err := OpenServerDir("disk")
			if must(err); second.Lock() == nil {
				t.Error("a directory in use can be erased")
			}
			second.Close()
		}
		must(d.Mark())
		ctx, interrupt := context.WithCancel(t.Context())
		kept, err = d.Erase(func() error { defer interrupt(); return ctx.Err() })
		if !errors.Is(err, context.Canceled) {
			must(err)
		}
		d.Close()
	}
	if want := []string{"disk/chunks/01/notes", "disk/photo", "disk/trash"}; !slices.Equal(kept, want) {
		t.Errorf("kept %q, want %q", kept, want)
	}
	for _, path := range append(foreign, "disk/trash", "disk/chunks/01", "disk/chunks") {
		must(os.Remove(path))
	}
	if d, err := OpenServerDir("disk"); d != nil || err != nil {
		t.Errorf("an erased directory has %+v, %v", d, err)
	}
	must(os.Remove("disk")) // it is empty
}
