package lane

import (
	"bytes"
	"encoding/binary"
	"errors"
	"net"
	"os"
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
