package member

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

func connectTo(t *testing.T, p *Pool) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", p.Addr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(patience))
	return conn
}

// sendUnkeyed sends a request of size bytes without the key, and reports whether the pool has read
// all of it. Only then does the pool answer, and end the connection in order.
func sendUnkeyed(t *testing.T, p *Pool, size int) (read bool) {
	const hasLabel, encrypted = 244, 10 // memberlist's types of messages
	label, conn := testCID.String(), connectTo(t, p)
	b := append(append([]byte{hasLabel, byte(len(label))}, label...), encrypted)
	_, err := conn.Write(append(binary.BigEndian.AppendUint32(b, uint32(size)), make([]byte, size)...))
	if err == nil {
		_, err = io.Copy(io.Discard, conn)
	}
	return err == nil
}

func TestLongRequestsAreCut(t *testing.T) {
	t.Parallel()
	p := openPool(t, "chunkserver-1")
	if sendUnkeyed(t, p, 20<<20) {
		t.Error("the pool reads 20 MiB before it checks the key")
	}
	for range 3 { // each request returns its share
		if !sendUnkeyed(t, p, sharedBytes/2) {
			t.Fatal("the pool does not read the members of a large cluster")
		}
	}
}

// Silent peers have a limited number of places, and keep no member out.
func TestSilentPeersMakeRoom(t *testing.T) {
	t.Parallel()
	p, began := openPool(t, "chunkserver-1"), time.Now()
	first := connectTo(t, p)
	for range strangerPlaces {
		connectTo(t, p)
	}
	if err := openPool(t, "chunkserver-2").Join([]string{p.Addr()}); err != nil {
		t.Fatal(err)
	}
	_ = first.SetReadDeadline(time.Now().Add(strangerLife / 2))
	if _, err := first.Read(make([]byte, 1)); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("after %v, more than %d connections stay", time.Since(began), strangerPlaces)
	}
}
