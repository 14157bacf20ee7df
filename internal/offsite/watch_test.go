package offsite

import (
	"context"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/lcfs"
)

// hangingMount answers a number of calls. The later ones hang until it is back.
type hangingMount struct {
	Destination
	left atomic.Int64
	back chan struct{}
}

func (m *hangingMount) await() Destination {
	if m.left.Add(-1) < 0 {
		<-m.back
	}
	return m.Destination
}

func (m *hangingMount) Put(ctx context.Context, name string, body *io.SectionReader, until time.Time) error {
	return m.await().Put(ctx, name, body, until)
}

func (m *hangingMount) List(ctx context.Context, folder string, f func(File) error) error {
	return m.await().List(ctx, folder, f)
}

func (m *hangingMount) Delete(ctx context.Context, name string) error {
	return m.await().Delete(ctx, name)
}

func (m *hangingMount) Sync(ctx context.Context) error { return m.await().Sync(ctx) }

func (m *hangingMount) Get(ctx context.Context, name, version string, off, length int64) (io.ReadCloser, error) {
	file, err := m.await().Get(ctx, name, version, off, length)
	return hangingFile{file, m}, err
}

type hangingFile struct {
	io.ReadCloser
	mount *hangingMount
}

func (f hangingFile) Read(p []byte) (int, error) {
	f.mount.await()
	return f.ReadCloser.Read(p)
}

func TestMountHangsAtEachCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for n, hung := int64(0), true; hung; n++ {
			w := newWorld(t)
			w.config.Claim.Keep.Last = 1
			w.run()
			w.replaceLastChunk()
			mount := &hangingMount{Destination: w.bucket, back: make(chan struct{})}
			mount.left.Store(n)
			w.config.Destination = watched{mount, "/nfs"}
			_, err := Run(t.Context(), w.config)
			if hung = mount.left.Load() < 0; hung != (lcfs.KindOf(err) == lcfs.Unavailable) {
				t.Errorf("the mount answers %d calls, and the run returns %v", n, err)
			}
			close(mount.back)
			synctest.Wait()
			w.restoreAll()
		}
	})
}

func TestSlowDirectoryIsNotHung(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := NewDirectory(t.TempDir(), NewLimiter(1))
		if err := d.Put(t.Context(), "slow", sectionOf(make([]byte, 2*writeSilence/time.Second)), time.Time{}); err != nil {
			t.Error(err)
		}
	})
}
