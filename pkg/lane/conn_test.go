package lane

import (
	"bytes"
	"encoding/binary"
	"errors"
	"net"
	"os"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/wire"
)

// A large message must keep coming, but a lane may rest between two messages.
func TestBegunMessageEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mount, master := net.Pipe()
		defer mount.Close()
		commit := bytes.Repeat([]byte("commit "), 1<<20)
		go func() {
			for range 2 {
				_ = newConn(mount).write(&wire.Up{Body: &wire.Up_Command{Command: &wire.Command{
					Body: &wire.Command_Commit{Commit: commit}}}})
				time.Sleep(time.Hour)
			}
			_, _ = mount.Write(append(binary.BigEndian.AppendUint32(nil, maxMessage), commit...))
		}()
		c, up := newConn(master), &wire.Up{}
		for range 2 {
			if err := c.read(up); err != nil || !bytes.Equal(up.GetCommand().GetCommit(), commit) {
				t.Fatalf("a whole message differs: %v", err)
			}
		}
		if err := c.read(up); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("half a message: %v", err)
		}
	})
}

// slowLine carries 2 KiB in a second.
type slowLine struct{ net.Conn }

func (l slowLine) Write(b []byte) (n int, err error) {
	for piece := range slices.Chunk(b, 16<<10) { // a record of TLS
		time.Sleep(8 * time.Second)
		if _, err := l.Conn.Write(piece); err != nil {
			return n, err
		}
		n += len(piece)
	}
	return n, nil
}

func TestLargeMessageOnSlowLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mount, master := net.Pipe()
		var sending sync.WaitGroup
		defer sending.Wait()
		defer master.Close()
		commit, up := bytes.Repeat([]byte("commit "), firstBuffer/4), &wire.Up{}
		sending.Go(func() {
			_ = newConn(slowLine{mount}).write(&wire.Up{Body: &wire.Up_Command{Command: &wire.Command{
				Body: &wire.Command_Commit{Commit: commit}}}})
		})
		if err := newConn(master).read(up); err != nil || !bytes.Equal(up.GetCommand().GetCommit(), commit) {
			t.Errorf("the message differs: %v", err)
		}
	})
}
