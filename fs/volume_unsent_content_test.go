package fs

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
)

// A truncation waits for the bytes of an earlier save, and fails. It must not take the append that
// lies between them.
func TestFailedTruncationKeepsBytes(t *testing.T) {
	withLaptop(t, map[string]string{"a": "old"}, func(l *laptop) {
		l.setCut(true)
		l.save(map[string]string{"a": "first"})
		time.Sleep(time.Second)
		f, err := l.root.OpenFile("a", os.O_WRONLY, 0)
		must(l, err)
		_, err = f.WriteAt([]byte(" second"), 5)
		must(l, errors.Join(err, f.Close()))
		brief, cancel := context.WithTimeout(bg, time.Second)
		defer cancel()
		_, err = l.v.ops.SetAttr(brief, f.file.Ino, ops.Change{Size: new(int64(0))})
		if !errors.Is(err, lcfs.Interrupted) {
			l.Fatalf("the truncation has not waited: %v", err)
		}
		l.shutDownOffline("a")
		l.wantFiles(map[string]string{"a": "old", "saved/a": "first second"})
	})
}

// A file that an earlier copy has made is cut and patched. Then its chunk is erased.
func TestUnsentChangesOfEarlierCopy(t *testing.T) {
	withLaptop(t, map[string]string{"source": "0123456789"}, func(l *laptop) {
		from, err := l.root.Open("source")
		must(l, err)
		f, err := l.root.Create("a")
		must(l, err)
		_, err = l.v.ops.Copy(bg, Source{Ino: from.file.Ino, FID: from.file.FID}, 0, f.file, 0, 10)
		must(l, errors.Join(err, from.Close(), l.v.Sync(bg)))
		info, err := l.v.Info(bg, "a")
		must(l, err)
		l.setCut(true)
		must(l, f.Truncate(8))
		_, err = f.WriteAt([]byte("xx"), 4)
		must(l, errors.Join(err, f.Close()))
		l.shutDownOffline("a")
		l.changeUntilErased(info, func(other *Volume) error {
			root := other.Root(bg)
			return errors.Join(root.Remove("source"), root.WriteFile("a", []byte("0123456789"), 0))
		})
		l.wantFiles(map[string]string{"a": "0123456789", "saved/a": "0123xx67"})
	})
}
