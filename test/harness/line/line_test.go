package line

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestParseShape(t *testing.T) {
	for text, want := range map[string]string{
		"20ms,100Mbit":       "20 ms, 100 Mbit/s",
		"0.5 ms, 2.5 gbit/s": "0.5 ms, 2.5 Gbit/s",
		"20ms":               "not a round trip and a rate",
		"20ms,100Mbit,0.5%":  "20 ms, 100 Mbit/s, 0.5 % lost",
		"20ms,100Mbit,5":     `"5" is not a loss`,
		"20,100Mbit":         `"20" is not a round trip`,
		"-1ms,100Mbit":       `"-1ms" is not a round trip`,
		"20s,100Mbit":        `"20s" is not a round trip`,
		"20ms,100MB":         `"100MB" is not a rate`,
		"20ms,0Mbit":         `"0Mbit" is not a rate`,
		"20ms,1.2.3Mbit":     `"1.2.3Mbit" is not a rate`,
	} {
		shape, err := ParseShape(text)
		if err == nil && shape.String() != want || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s gives %v, %v; want %s", text, shape, err, want)
		}
	}
}

// makeFrame returns a TCP packet whose segments have 1,000 bytes each on a wire.
func makeFrame(segments int) []byte {
	frame := make([]byte, offloadHeader+40+960*segments)
	binary.NativeEndian.PutUint16(frame[segmentSizeAt:], 960)
	ip := frame[offloadHeader:]
	ip[0], ip[9], ip[20+12] = 0x45, unix.IPPROTO_TCP, 5<<4
	return frame
}

// TestQueue sends a burst of packets that take 20 ms each. The fourth finds the queue full.
func TestQueue(t *testing.T) {
	l, began := &Line{state: &state{}}, time.Now()
	l.SetShape(Shape{RoundTrip: 10 * time.Millisecond, Rate: 8e6})
	q := &queue{state: l.state, direction: up}
	for range 4 {
		q.push(makeFrame(20), began)
	}
	for _, ms := range []time.Duration{25, 45, 65} {
		if due := began.Add(ms * time.Millisecond); q.pop(due.Add(-1)) != nil || q.pop(due) == nil {
			t.Errorf("no packet arrives after exactly %d ms", int(ms))
		}
	}
	if got, want := l.Counts(), (Counts{Up: 60000, Drops: 1}); got != want || l.state.round[up].Load() != 1 {
		t.Errorf("%+v in %d rounds, want %+v in one", got, l.state.round[up].Load(), want)
	}
}

func TestCut(t *testing.T) {
	l, now := &Line{state: &state{}}, time.Now()
	q := &queue{state: l.state, direction: up}
	q.push(makeFrame(1), now)
	l.Cut()
	q.push(makeFrame(1), now)
	if q.pop(now) != nil || l.Counts().Drops != 2 {
		t.Errorf("a cut line has lost %d of 2 packets", l.Counts().Drops)
	}
	l.Mend()
	q.push(makeFrame(1), now)
	if q.pop(now) == nil {
		t.Error("a mended line has lost a packet")
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func makeNamespace(t testing.TB, address string) *Namespace {
	if why := Unavailable(); why != "" {
		t.Skip(why)
	}
	n, err := NewNamespace(address)
	must(t, err)
	t.Cleanup(func() { must(t, n.Close()) })
	return n
}

// connect returns a line, and a function that sends a byte over it and back.
func connect(t testing.TB, shape Shape) (l *Line, exchange func()) {
	client, server := makeNamespace(t, "10.88.1.2"), makeNamespace(t, "10.88.0.1")
	l, err := Join(client, server)
	must(t, err)
	l.SetShape(shape)
	var listener net.Listener
	var near net.Conn
	must(t, server.callInside(func() error { listener, err = net.Listen("tcp4", server.Address+":0"); return err }))
	must(t, client.callInside(func() error { near, err = net.Dial("tcp4", listener.Addr().String()); return err }))
	far, err := listener.Accept()
	must(t, err)
	t.Cleanup(func() { must(t, errors.Join(near.Close(), far.Close(), listener.Close(), l.Close())) })
	return l, func() {
		for _, ends := range [][2]net.Conn{{near, far}, {far, near}} {
			_, err := ends[0].Write([]byte{0})
			must(t, err)
			_, err = io.ReadFull(ends[1], []byte{0})
			must(t, err)
		}
	}
}

func TestRoundTrips(t *testing.T) {
	const exchanges, roundTrip = 10, 2 * time.Millisecond
	l, exchange := connect(t, Shape{RoundTrip: roundTrip})
	began := time.Now()
	for range exchanges {
		exchange()
	}
	if took, got := time.Since(began), l.Counts().RoundTrips; got != 1+exchanges || took < exchanges*roundTrip {
		t.Errorf("a handshake and %d exchanges took %d round trips and %v", exchanges, got, took)
	}
}

func TestCloseKillsProcesses(t *testing.T) {
	n := makeNamespace(t, "10.88.0.1")
	cmd := n.Command("sh", "-c", "echo; exec sleep 60")
	out, err := cmd.StdoutPipe()
	must(t, errors.Join(err, cmd.Start()))
	_, err = out.Read([]byte{0})
	must(t, errors.Join(err, n.Close()))
	if cmd.Wait() == nil {
		t.Error("a process has outlived its namespace")
	}
}

// BenchmarkRoundTrip shows how exact a line of 0.5 ms is on this machine.
func BenchmarkRoundTrip(b *testing.B) {
	_, exchange := connect(b, Shape{RoundTrip: 500 * time.Microsecond})
	var took []time.Duration
	for b.Loop() {
		began := time.Now()
		exchange()
		took = append(took, time.Since(began))
	}
	slices.Sort(took)
	b.ReportMetric(float64(took[len(took)/2]), "median-ns")
}
