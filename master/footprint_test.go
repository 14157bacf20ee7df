package master

import (
	"bytes"
	"encoding/binary"
	"errors"
	"sync"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"lcfs/master/internal/footprint"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

// rawCaller speaks gRPC frame by frame.
type rawCaller struct {
	*http2.Framer
	calls   uint32
	writing sync.Mutex
	pongs   chan struct{} // closed when the connection ends
}

func dialRaw(t *testing.T, m *Master, identity *pki.Identity) *rawCaller {
	t.Helper()
	conn, err := dialTLS(t, m.Addr(), identity.ClientTLS(lcfs.RoleMaster, ""))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	_, _ = conn.Write([]byte(http2.ClientPreface)) // if a write fails, so does the next read
	c := &rawCaller{Framer: http2.NewFramer(conn, conn), pongs: make(chan struct{}, 1)}
	_ = c.WriteSettings()
	go c.answerPings()
	return c
}

// answerPings keeps the master from closing the connection as dead, however long a test takes.
func (c *rawCaller) answerPings() {
	defer close(c.pongs)
	for {
		f, err := c.ReadFrame()
		if err != nil {
			return
		}
		if ping, ok := f.(*http2.PingFrame); ok && ping.IsAck() {
			c.pongs <- struct{}{}
		} else if ok {
			c.ping(true, ping.Data)
		}
	}
}

func (c *rawCaller) ping(ack bool, data [8]byte) {
	c.writing.Lock()
	defer c.writing.Unlock()
	_ = c.WritePing(ack, data)
}

// begin begins a call, and sends size bytes of a longer message.
func (c *rawCaller) begin(method string, size int) {
	var header bytes.Buffer
	e := hpack.NewEncoder(&header)
	for _, h := range [][2]string{{":method", "POST"}, {":scheme", "https"}, {":path", method}, {":authority", "x"},
		{"content-type", "application/grpc"}, {"te", "trailers"}} {
		_ = e.WriteField(hpack.HeaderField{Name: h[0], Value: h[1]})
	}
	c.writing.Lock()
	defer c.writing.Unlock()
	c.calls++
	id, piece := 2*c.calls-1, make([]byte, 16<<10)
	err := errors.Join(
		c.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: header.Bytes(), EndHeaders: true}),
		c.WriteData(id, false, binary.BigEndian.AppendUint32([]byte{0}, maxMessage)))
	for sent := 0; sent < size && err == nil; sent += len(piece) {
		err = c.WriteData(id, false, piece)
	}
}

// isConnected reports whether the master has read all that was sent, and keeps the connection.
func (c *rawCaller) isConnected(t *testing.T) bool {
	t.Helper()
	c.ping(false, [8]byte{})
	select {
	case _, open := <-c.pongs:
		return open
	case <-time.After(patience):
		t.Fatal("the master neither answers nor closes the connection")
		return false
	}
}

// Unfinished messages share one limit, on all connections and in all kinds of calls.
func TestUnfinishedMessages(t *testing.T) { inVirtualTime(t, testUnfinishedMessages) }

func testUnfinishedMessages(t *testing.T) {
	const size, fit = 7 << 20, footprint.Limit / (7 << 20)
	m, _ := startNew(t, testConfig(t))
	for role, method := range map[lcfs.Role]string{lcfs.RoleClient: wire.Session_Stream_FullMethodName,
		lcfs.RoleChunkserver: wire.Admin_Status_FullMethodName} {
		identity, kept := join(t, m, role, ""), 0
		for range fit + 1 {
			c := dialRaw(t, m, identity)
			if c.begin(method, size); c.isConnected(t) {
				kept++
			}
		}
		if kept > fit || kept < fit-2 {
			t.Errorf("the master keeps %d messages of a %s, and %d fit", kept, role, fit)
		}
		if d := newMount(t, m).connect(&wire.Hello{}); d.Kind != 0 {
			t.Errorf("another client: %v", d)
		}
	}
}

// Calls count although they send nothing, unless the machine has a key: the nodes of a Kubernetes
// cluster share a certificate.
func TestCallsOfOneCertificate(t *testing.T) { inVirtualTime(t, testCallsOfOneCertificate) }

func testCallsOfOneCertificate(t *testing.T) {
	m, _, owner := startWithVolume(t)
	member := newMount(t, m)
	flood := func(identity *pki.Identity) (cut bool) {
		for range 40 {
			c := dialRaw(t, m, identity)
			for range 64 {
				c.begin(wire.Admin_Status_FullMethodName, 0)
			}
			if !c.isConnected(t) {
				return true
			}
		}
		return false
	}
	if !flood(join(t, m, lcfs.RoleClient, "")) {
		t.Error("a client without a key has no limit")
	}
	last := newMount(t, m)
	for _, f := range []*fakeMount{member, last} {
		f.helloAs(owner)
		awaitLastMount(t, m, f)
	}
	if flood(member.identity) {
		t.Error("a machine with a mount is cut off")
	}
	// A master that does not lead gets no hello, and knows the machine only from the state.
	away := join(t, m, lcfs.RoleClient, "")
	mounted := &state.LastMount{MemberKey: [32]byte{1}, Client: away.ID, At: 1}
	if _, err := m.leading.Load().term.Propose(mounted); err != nil {
		t.Fatal(err)
	}
	if flood(away) {
		t.Error("a machine that has mounted is cut off")
	}
	m.leading.Load().admin.RefuseMachine(last.identity.ID)
	if m.footprints.EndExemptions(); !flood(last.identity) {
		t.Error("a machine that is shut out has no limit")
	}
}

// A message counts with its size in memory, and only until the master has dealt with it.
func TestSizeOfDecodedMessages(t *testing.T) { inVirtualTime(t, testSizeOfDecodedMessages) }

func testSizeOfDecodedMessages(t *testing.T) {
	if testing.Short() {
		t.Skip("slow with the race detector")
	}
	m, _ := startNew(t, testConfig(t)) // without a volume, no client is a member
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	get := func(names int) (answered bool) {
		f.say(&wire.Up{Body: &wire.Up_Get{Get: &wire.Get{Names: make([]*wire.Name, names)}}})
		_, answered = <-f.answers
		return answered
	}
	for range 4 {
		if !get(footprint.Limit / 500) {
			t.Fatal("messages add up")
		}
	}
	if get(footprint.Limit / 100) {
		t.Error("the master decodes more than the limit")
	}
}
