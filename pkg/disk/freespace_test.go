package disk

import (
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

// TestRoomOfHungDisk lets a filesystem hang. All callers soon get its last answer, and the current
// values once it answers again.
func TestRoomOfHungDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		free, hang, asked := uint64(5), make(chan struct{}), 0
		r := Room{statfs: func(_ string, st *unix.Statfs_t) error {
			asked++
			if asked == 2 {
				<-hang
			}
			st.Bavail = free
			return nil
		}}
		want := func(n uint64, within time.Duration) {
			t.Helper()
			began := time.Now()
			if got := r.Of("there").Bavail; got != n || time.Since(began) > within {
				t.Errorf("%d blocks after %v, want %d within %v", got, time.Since(began), n, within)
			}
		}
		want(5, 0)
		free = 4
		for range 3 {
			want(5, patience)
		}
		synctest.Wait()
		if asked != 2 {
			t.Errorf("a disk that hangs was asked %d times, want 2", asked)
		}
		close(hang)
		synctest.Wait()
		free = 3
		want(3, 0)
	})
}

func TestRoom(t *testing.T) {
	t.Parallel()
	var r Room
	if st := r.Of(t.TempDir()); st.Blocks == 0 || st.Bsize == 0 {
		t.Errorf("%+v", st)
	}
	if st := r.Of("/nowhere at all"); st.Blocks != 0 {
		t.Errorf("%+v of what is not there", st)
	}
}
