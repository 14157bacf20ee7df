package master

import (
	"bytes"
	"context"
	"errors"
	"net"
	"os"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/test/harness/memnet"
)

// TestStrangersCalls has somebody without a certificate begin calls with large messages and finish
// none. The master keeps next to nothing of it and ends the connection.
func TestStrangersCalls(t *testing.T) { memnet.Run(t, testStrangersCalls) } // alone, as it measures the heap

func testStrangersCalls(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	before := heapInUse()
	conn, err := dialTLS(t, m.Addr(), pki.EnrolTLS(pki.Fingerprint(m.self.Dir.Identity.CA)))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(patience)); err != nil {
		t.Fatal(err)
	}
	_, _ = conn.Write([]byte(http2.ClientPreface)) // if this fails, so does the next
	f := http2.NewFramer(conn, conn)
	_ = f.WriteSettings()
	greeting, err := f.ReadFrame()
	if err != nil {
		t.Fatal(err)
	}
	if s, ok := greeting.(*http2.SettingsFrame); !ok {
		t.Errorf("it begins with %v", greeting)
	} else if n, _ := s.Value(http2.SettingMaxConcurrentStreams); n != 1 {
		t.Errorf("it takes %d calls at a time", n)
	}
	var header bytes.Buffer
	e := hpack.NewEncoder(&header)
	piece := make([]byte, 16<<10)
	copy(piece, []byte{0, 0, 0xf0, 0, 0}) // a message of 15 MiB
	for id := uint32(1); err == nil && id < 3000; id += 2 {
		header.Reset()
		for _, h := range [][2]string{{":method", "POST"}, {":scheme", "https"}, {":path", "/lcfs.v1.Enrolment/Enrol"},
			{":authority", "x"},
			{"content-type", "application/grpc"}, {"te", "trailers"}} {
			_ = e.WriteField(hpack.HeaderField{Name: h[0], Value: h[1]})
		}
		err = errors.Join(f.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: header.Bytes(),
			EndHeaders: true}),
			f.WriteData(id, false, piece))
		time.Sleep(time.Millisecond) // or the network itself would hold all the bytes
	}
	for err == nil {
		_, err = f.ReadFrame()
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the master keeps the connection")
	}
	if now := heapInUse(); now > before+4<<20 {
		t.Errorf("the heap has %d KiB, %d before", now>>10, before>>10)
	}
}

// slowLine carries 4 KiB a second towards the master, after a tenth of a second.
type slowLine struct {
	net.Conn
	sent *int
}

func (c slowLine) Write(b []byte) (n int, err error) {
	time.Sleep(100*time.Millisecond + time.Duration(len(b))*time.Second/4096)
	*c.sent += len(b)
	return c.Conn.Write(b)
}

func TestJoinOverSlowLine(t *testing.T) { inVirtualTime(t, testJoinOverSlowLine) }

func testJoinOverSlowLine(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	text, err := m.CreateToken(lcfs.RoleClient, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	token, err := pki.ParseToken(text)
	if err != nil {
		t.Fatal(err)
	}
	var sent int
	n := client.Network{Dialer: func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := memnet.Of(t).Dial(ctx, addr)
		return slowLine{conn, &sent}, err
	}}
	if _, _, err := n.Enrol(t.Context(), token, lcfs.RoleClient, "", "", ""); err != nil {
		t.Error(err)
	}
	if sent > 4<<10 { // masters take some times as much
		t.Errorf("%d bytes sent", sent)
	}
}
