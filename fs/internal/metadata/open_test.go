package metadata

import (
	"cmp"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/fs/internal/fakemaster"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

type releaseCounter struct {
	*fakemaster.Conn
	count int
}

func (c *releaseCounter) Release(inos ...lcfs.Ino) { c.count += len(inos) }

// TestCloseUnderLease: a new file is open while its batch goes out. Its close costs no message,
// which matters to programs that write many files.
func TestCloseUnderLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &releaseCounter{Conn: fakemaster.New().Connect(false)}
		defer m.Close()
		m.SetTrust(time.Hour)
		v := New(Config{Ring: newRing(t), Root: lcfs.NewFID()}, m)
		err := v.Change(t.Context(), func(tx *Tx) error {
			tx.NewRoot(meta.Inode{Mode: meta.TypeDir})
			return nil
		})
		v.Grant([]lcfs.Ino{lcfs.WholeVolume}, true, Terms{})
		var file *Node
		if err := errors.Join(err, v.Change(t.Context(), func(tx *Tx) error {
			dir, err := tx.Dir(lcfs.RootIno)
			if err = cmp.Or(err, tx.Reserve()); err != nil {
				return err
			}
			file = tx.New(dir, meta.Inode{Mode: meta.TypeFile})
			tx.Hold(file)
			return tx.Link(dir, "file", file)
		}), v.Flush(t.Context())); err != nil {
			t.Fatal(err)
		}
		if v.Close(file.Rec.Ino); m.count > 0 {
			t.Error("the mount reports the close to the masters")
		}
	})
}
