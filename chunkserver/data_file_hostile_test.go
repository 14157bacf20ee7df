package chunkserver

import (
	"net"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

// slowToClose returns a descriptor that nobody else has, and whose closing takes a minute: that of
// a connection whose peer does not read what was sent.
func slowToClose(t *testing.T) *os.File {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	defer l.Close()
	conn, err := net.Dial("tcp", l.Addr().String())
	check(t, err)
	defer conn.Close()
	peer, err := l.Accept()
	check(t, err)
	t.Cleanup(func() { peer.Close() })
	for p := make([]byte, 1<<20); err == nil; {
		check(t, conn.SetWriteDeadline(time.Now().Add(100*time.Millisecond)))
		_, err = conn.Write(p)
	}
	f, err := conn.(*net.TCPConn).File()
	check(t, err)
	check(t, unix.SetsockoptLinger(int(f.Fd()), unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1, Linger: 60}))
	return f
}

// TestFileThatHangs has a hostile server give a mount on its machine something else than a
// replica's file. The mount still reads from other servers.
func TestFileThatHangs(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2)
	keys := pki.NewServerKeys("cs-1")
	keys.Set(c.key.ServerKeys("cs-1", time.Now())...)
	check(t, c.servers[1].local.Close())
	socket := c.servers[0].local.Addr().String()
	check(t, c.servers[0].local.Close())
	l, err := net.Listen("unix", socket)
	check(t, err)
	defer l.Close()
	asked, given := make(chan struct{}, 100), make(chan struct{}, 100)
	file := slowToClose(t)
	go func() {
		for {
			raw, err := l.Accept()
			if err != nil {
				return
			}
			asked <- struct{}{}
			conn, err := wire.AcceptData(raw, c.cid, keys, time.Now())
			if err != nil {
				continue
			}
			if f, err := conn.ReadFrame(0); err == nil && conn.ReadPayload(make([]byte, f.Length), 0) == nil {
				if conn.WriteDescriptor(f, file) == nil { // or else the mount has given up
					given <- struct{}{}
					_ = file.Close() // takes a minute if the mount has closed its copy first
				}
			}
			conn.Drain()
			conn.Close()
		}
	}()
	c.bypassGates()
	w := c.openForWriting()
	check(t, w.append(100_000))
	_, err = w.chain.Sync(t.Context(), uint32(len(w.bytes)), w.root(len(w.bytes)))
	check(t, err)
	w.row.Synced = uint32(len(w.bytes))
	c.checkRead(w, 64, 100_000)
	select {
	case <-asked:
	case <-time.After(time.Minute):
		t.Fatal("the mount asks for no descriptor")
	}
	// On a busy machine the mount gives that request up, and a later read repeats it.
	for end := time.Now().Add(time.Minute); len(given) == 0; time.Sleep(100 * time.Millisecond) {
		if c.checkRead(w, 64, 100_000); time.Now().After(end) {
			t.Fatal("the mount gets no descriptor")
		}
	}
	for end := time.Now().Add(15 * time.Second); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		read := make(chan error, 1)
		go func() {
			read <- c.data.Read(t.Context(), w.row, 64, make([]byte, 1000), func([]byte) error { return nil })
		}()
		for naps := 0; len(read) == 0; naps++ { // a stall of the process counts as one nap
			if time.Sleep(10 * time.Millisecond); naps == 500 {
				t.Fatal("the mount hangs, whatever it reads")
			}
		}
	}
}
