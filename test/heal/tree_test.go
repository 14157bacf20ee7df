package heal

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"lcfs/test/cluster"
)

// TestTree copies a tree of Go's sources into one mount while the other reads an earlier copy, and
// kills chunkservers in the middle: one, and then as many at once as may be lost.
// LCFS_TEST_MOMENTS makes it the whole tree.
func TestTree(t *testing.T) {
	w := newDefaultCluster(t)
	root, err := exec.Command("go", "env", "GOROOT").Output()
	w.Must(err)
	sources := filepath.Join(strings.TrimSpace(string(root)), "src", "net")
	if os.Getenv("LCFS_TEST_MOMENTS") != "" {
		sources = filepath.Dir(sources)
	}
	local := filepath.Join(t.TempDir(), "copy") // CopyFS makes files writable, and Go's own may not be
	w.Must(os.CopyFS(local, os.DirFS(sources)))
	want, err := cluster.Manifest(local)
	w.Must(err)
	same := func(mount, n int) error {
		got, err := cluster.Manifest(filepath.Join(w.Mounts[mount], fmt.Sprint(n)))
		if err == nil && !maps.Equal(got, want) {
			err = fmt.Errorf("copy %d has %d names with their content, want %d", n, len(got), len(want))
		}
		return err
	}
	w.Must(os.CopyFS(filepath.Join(w.Mounts[0], "0"), os.DirFS(sources)))
	for n := 1; n < replicas; n++ {
		victims, reading := w.Rand.Perm(servers)[:n], make(chan error, 1)
		tree := &interrupted{FS: os.DirFS(sources), do: func() {
			go func() { reading <- same(1, n-1) }()
			for _, v := range victims {
				w.Signal(t, Server(v), syscall.SIGKILL)
			}
		}}
		tree.left.Store(1 + w.Rand.Int64N(int64(len(want))))
		t.Logf("%v killed before file %d of %d", victims, tree.left.Load(), len(want))
		w.Must(os.CopyFS(filepath.Join(w.Mounts[0], fmt.Sprint(n)), tree))
		w.Must(<-reading)
		w.Sound()
		w.Remount(1) // also brings the servers back
		w.Must(same(1, n))
	}
}

// interrupted calls do once so many files and directories have been opened.
type interrupted struct {
	fs.FS
	left atomic.Int64
	do   func()
}

func (i *interrupted) Open(name string) (fs.File, error) {
	if i.left.Add(-1) == 0 {
		i.do()
	}
	return i.FS.Open(name)
}
