package ops_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/test/harness"
)

// lateLine is too large for the room that small writes get beside an upload.
var lateLine = strings.Repeat("late", 1<<15)

// newLog returns a mount that works alone, and a handle that appends to a committed file. The
// chunkservers then take no more bytes.
func newLog(t *testing.T) (*closer, ops.File) {
	c := newCloser(t)
	ino := c.newFile("log")
	c.write(t, ino, 0, "first,")
	must(t, c.SyncAll(bg))
	c.isDown.Store(true)
	c.w.cluster.CloseAll()
	return c, c.openToAppend(t, ino)
}

func (m *mount) openToAppend(t *testing.T, ino lcfs.Ino) ops.File {
	f, err := m.Open(bg, ino, true)
	must(t, err)
	return f
}

// beginAppend starts an append of lateLine, which has to wait.
func (m *mount) beginAppend(t *testing.T, f ops.File) <-chan error {
	result := make(chan error, 1)
	go func() { result <- m.Write(bg, f, 0, []byte(lateLine)) }()
	time.Sleep(time.Second)
	synctest.Wait()
	if len(result) > 0 {
		t.Fatal("the append has not waited:", <-result)
	}
	return result
}

// TestAppendOutlastsSession has an append wait until its session has ended. Another mount appends
// meanwhile, and afterwards.
func TestAppendOutlastsSession(t *testing.T) {
	for name, test := range map[string]struct {
		block   func(*closer, ops.File)
		wantErr error
		want    string
	}{
		"waits for trust": {func(c *closer, _ ops.File) {
			c.conn.SetTrust(0)
		}, nil, "first,other," + lateLine + "last"},
		"waits for memory": {func(c *closer, _ ops.File) {
			c.write(c.t, c.newFile("large"), 0, strings.Repeat("x", 4<<20))
		}, nil, "first,other," + lateLine + "last"},
		"waits for its batch": {func(c *closer, f ops.File) {
			must(c.t, c.Write(bg, f, 0, []byte("these bytes are lost,")))
			c.NoteClose(f.Ino)
			c.newFile("done")
			time.Sleep(time.Second)
		}, lcfs.Fenced, "first,other,last"},
	} {
		t.Run(name, inVirtualTime(func(t *testing.T) {
			c, f := newLog(t)
			test.block(c, f)
			result := c.beginAppend(t, f)

			c.conn.Fence()
			c.isDown.Store(false)
			other := c.w.mount(t, false)
			theirs := other.openToAppend(t, f.Ino)
			must(t, other.Write(bg, theirs, 0, []byte("other,")))
			c.data.NoteSessionEnd()
			c.endSession()

			if err := <-result; !errors.Is(err, test.wantErr) {
				t.Errorf("the append: %v, want %v", err, test.wantErr)
			}
			must(t, other.Write(bg, theirs, 0, []byte("last")))
			must(t, c.Persist(bg, f.Ino))
			if got := other.read(t, theirs); string(got) != test.want {
				t.Errorf("the file has %d bytes (%.40q), want %d (%.40q)", len(got), got, len(test.want), test.want)
			}
		}))
	}
}

// TestAppendOutlastsLoss has an append wait for memory until the earlier bytes of its file are lost
// for lack of space. The session goes on.
func TestAppendOutlastsLoss(t *testing.T) { harness.RunInVirtualTime(t, testAppendOutlastsLoss) }

func testAppendOutlastsLoss(t *testing.T) {
	c, f := newLog(t)
	must(t, c.Write(bg, f, 0, []byte(strings.Repeat("x", 4<<20))))
	result := c.beginAppend(t, f)
	c.isFull.Store(true)
	wantKind(t, "the append", <-result, lcfs.NoSpace)

	time.Sleep(time.Minute)
	c.isFull.Store(false)
	c.isDown.Store(false)
	time.Sleep(time.Minute)
	must(t, c.Write(bg, f, 0, []byte("next")))
	if got := c.read(t, f); string(got) != "first,next" {
		t.Errorf("the file has %d bytes, which begin with %.20q", len(got), got)
	}
}
