package wire

import (
	"bytes"
	"encoding/hex"
	"errors"
	"io"
	"net"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/pki"
)

var testFrame = Frame{
	Op: OpSync, Kind: lcfs.NoSpace, Length: 0x010203, ID: 0x1112131415161718, Chunk: 0x2122232425262728,
	Salt: 0x31323334, Offset: 0x1424344, Count: 0x15253, OpID: 0x6162636465666768,
}

func TestGoldenFrames(t *testing.T) {
	for want, got := range map[string][]byte{
		"0300000b00010203" + "1112131415161718" + "2122232425262728" + "3132333401424344" + "0001525300000000" +
			"6162636465666768": testFrame.Append(nil),
		"0102" + "0004" + "63732d31" + "0002" + "abcd" + "0001" + "78" +
			"0000": (&Hops{Tree: 1, Hops: []Hop{{"cs-1", []byte{0xab, 0xcd}}, {"x", nil}}}).Append(nil),
		"4c43465344415441" + "0101" + "00000000" + "01000000000000000000000000000000" +
			"02000000000000000000000000000000" + "0003" + "746b74": (&dataHello{
			cid: lcfs.ClusterID{1}, nonce: [16]byte{2}, ticket: []byte("tkt")}).append(nil),
		"4c43465344415441" + "0100" + "0019" + "00000001" + "03000000000000000000000000000000": appendDataWelcome(nil,
			[16]byte{3}, lcfs.Fenced+2),
		"0004" + "63732d39" + "0001" + "79": AppendFailure(nil,
			&lcfs.Error{Op: "x", Server: "cs-9", Err: errors.New("y")}, "cs-1"),
	} {
		if hex.EncodeToString(got) != want {
			t.Errorf("got  %x\nwant %s", got, want)
		}
	}
}

func TestFramesWithForms(t *testing.T) {
	const middle = "00000000" + "0000000000000001" + "0000000000000007" + "0000000000010000" + "00000200"
	form := func(data, parity uint8, s erasure.Shard) erasure.Form {
		return erasure.Form{Code: erasure.Code{Data: data, Parity: parity}, Shard: s}
	}
	for _, c := range []struct {
		op    DataOp
		form  erasure.Form
		bytes string // "" = refused
	}{
		{OpReadParity, form(6, 2, 8), "09000000" + middle + "06020800"},
		{OpParityRoots, form(4, 1, 0), "0a000000" + middle + "04010000"},
		{OpReply, form(2, 1, 1), "40000000" + middle + "02010100"},
		{OpAppendHanded + 1, erasure.Form{}, ""},
		{OpReadParity, form(4, 1, 6), ""},
		{OpReadParity, form(0, 0, 1), ""},
		{OpReadParity, form(1, 1, 2), ""},
		{OpReadParity, form(7, 1, 8), ""},
		{OpParityRoots, form(4, 0, 0), ""},
		{OpParityRoots, form(4, 3, 0), ""},
	} {
		f := Frame{Op: c.op, ID: 1, Chunk: 7, Offset: 1 << 16, Count: 512, Form: c.form}
		b := f.Append(nil)
		got, err := ParseFrame(b)
		if c.bytes == "" {
			if !errors.Is(err, lcfs.Corrupt) {
				t.Errorf("operation %d with %+v: %v", c.op, c.form, err)
			}
			continue
		}
		if hex.EncodeToString(b) != c.bytes+"0000000000000000" || err != nil || got != f {
			t.Errorf("%+v is written as %x, and read as %+v, %v", f, b, got, err)
		}
		b[39] = 1
		if _, err := ParseFrame(b); !errors.Is(err, lcfs.Corrupt) {
			t.Errorf("with the reserved byte set: %v", err)
		}
	}
}

func TestCodeOfPeer(t *testing.T) {
	const length = 10 * lcfs.LeafSize
	if got := (&Code{Data: 4, Parity: 2}).Erasure(length); got != (erasure.Code{Data: 4, Parity: 2}) {
		t.Errorf("4+2 becomes %v", got)
	}
	for _, c := range []*Code{nil, {Data: 5, Parity: 1}, {Data: 256 + 2, Parity: 1}, {Data: 2, Parity: 256 + 1}} {
		if got := c.Erasure(length); got != (erasure.Code{}) {
			t.Errorf("%v becomes %v", c, got)
		}
	}
}

func FuzzFrame(f *testing.F) {
	f.Add(testFrame.Append(nil))
	f.Add((&Frame{Op: OpReadParity, Form: erasure.Form{Code: erasure.Code{Data: 2, Parity: 1}, Shard: 3}}).Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		if got, err := ParseFrame(b); err == nil && !bytes.Equal(got.Append(nil), b[:FrameHeaderSize]) {
			t.Errorf("%+v is written otherwise than it was read", got)
		}
	})
}

func FuzzHops(f *testing.F) {
	f.Add((&Hops{Tree: 1, Hops: []Hop{{"cs-1", []byte{0xab, 0xcd}}, {"x", nil}}}).Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		if got, err := ParseHops(b); err == nil && !bytes.Equal(got.Append(nil), b) {
			t.Errorf("%+v is written otherwise than it was read", got)
		}
	})
}

func FuzzDataHello(f *testing.F) {
	f.Add((&dataHello{ticket: []byte("tkt")}).append(nil))
	f.Add(appendDataWelcome(nil, [16]byte{3}, 0))
	f.Fuzz(func(_ *testing.T, b []byte) {
		_, _ = readDataHello(bytes.NewReader(b))
		_, _, _, _ = parseDataWelcome(b)
	})
}

func FuzzFailure(f *testing.F) {
	f.Add(AppendFailure(nil, lcfs.NoSpace, "cs-1"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if err := ParseFailure(lcfs.IO, b); err == nil || lcfs.KindOf(err) == lcfs.Other {
			t.Errorf("%x: %v", b, err)
		}
	})
}

// newDataConnPair returns the two ends of a data connection, and what the client has on the wire
// when it has sent bytes through tamper.
func newDataConnPair(t *testing.T, tamper func([]byte) []byte) (c, s *DataConn) {
	cid, now := lcfs.NewClusterID(), time.Now()
	key := pki.NewTicketKey().Server("cs-1", pki.Hour(now))
	keys := pki.NewServerKeys("cs-1")
	keys.Set(key)
	ticket, secret := key.Ticket(pki.Ticket{Server: "cs-1", Role: lcfs.RoleClient,
		Expiry: now.Add(time.Hour).UnixMilli()})
	near, far := net.Pipe()
	accepted := make(chan error, 1)
	go func() {
		var err error
		s, err = AcceptData(far, cid, keys, now)
		accepted <- err
	}()
	c, err := ConnectData(near, cid, ticket, secret)
	if err = errors.Join(err, <-accepted); err != nil {
		t.Fatal(err)
	}
	c.conn = tampered{near, tamper}
	t.Cleanup(func() { c.Close(); s.Close() })
	return c, s
}

// TestWrongServerIsUnavailable: after a swap of addresses, a good ticket reaches another server.
func TestWrongServerIsUnavailable(t *testing.T) { synctest.Test(t, testWrongServerIsUnavailable) }

func testWrongServerIsUnavailable(t *testing.T) {
	cid, now := lcfs.NewClusterID(), time.Now()
	key := pki.NewTicketKey().Server("cs-1", pki.Hour(now))
	ticket, secret := key.Ticket(pki.Ticket{Server: "cs-1", Role: lcfs.RoleClient,
		Expiry: now.Add(time.Hour).UnixMilli()})
	for name, c := range map[string]struct {
		cid    lcfs.ClusterID
		server lcfs.ServerID
		want   lcfs.Kind
	}{
		"another server":             {cid, "cs-2", lcfs.Unavailable},
		"another cluster":            {lcfs.NewClusterID(), "cs-1", lcfs.Unavailable},
		"the server without its key": {cid, "cs-1", lcfs.Unauthenticated},
	} {
		near, far := net.Pipe()
		go func() { _, _ = AcceptData(far, c.cid, pki.NewServerKeys(c.server), now) }()
		if _, err := ConnectData(near, cid, ticket, secret); lcfs.KindOf(err) != c.want {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

type tampered struct {
	net.Conn
	change func([]byte) []byte
}

func (c tampered) Write(b []byte) (int, error) {
	_, err := c.Conn.Write(c.change(bytes.Clone(b)))
	return len(b), err
}

func TestFramesArriveAsSent(t *testing.T) { synctest.Test(t, testFramesArriveAsSent) }

func testFramesArriveAsSent(t *testing.T) {
	c, s := newDataConnPair(t, func(b []byte) []byte { return b })
	payload := bytes.Repeat([]byte("payload "), 1000)
	go func() {
		for i, op := range []DataOp{OpAppend, OpSync, OpData, OpClose} {
			_ = c.WriteFrame(Frame{Op: op, ID: uint64(i)}, payload[:i*100])
		}
		c.Close()
	}()
	for i, op := range []DataOp{OpAppend, OpSync, OpData, OpClose} {
		f, err := s.ReadFrame(time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		b := make([]byte, f.Length)
		if err := s.ReadPayload(b, time.Minute); err != nil || !bytes.Equal(b, payload[:i*100]) {
			t.Errorf("%d bytes of payload, %v", len(b), err)
		}
		if want := (Frame{Op: op, ID: uint64(i), Length: uint32(i * 100)}); !reflect.DeepEqual(f, want) {
			t.Errorf("got %+v, want %+v", f, want)
		}
	}
	if _, err := s.ReadFrame(time.Minute); err != io.EOF {
		t.Errorf("at the end: %v", err)
	}
}

// One flipped bit anywhere in a frame is found, except in the payload of OpData, which the mount
// verifies.
func TestTamperedFrames(t *testing.T) { synctest.Test(t, testTamperedFrames) }

func testTamperedFrames(t *testing.T) {
	for _, op := range []DataOp{OpAppend, OpAppendRoot, OpData} {
		for at := range FrameHeaderSize + pki.FrameMACSize + 20 {
			pos := 0
			c, s := newDataConnPair(t, func(b []byte) []byte {
				if i := at - pos; i >= 0 && i < len(b) {
					b[i] ^= 1
				}
				pos += len(b)
				return b
			})
			go func() {
				p := make([]byte, 20)
				if op == OpAppendRoot {
					_ = c.WriteAppend(Frame{ID: 1}, p, merkle.LeafHash(merkle.BLAKE3, p))
				} else {
					_ = c.WriteFrame(Frame{Op: op, ID: 1}, p)
				}
				c.Close()
			}()
			f, err := s.ReadFrame(time.Minute)
			if err == nil && f.Length < 1000 {
				p := make([]byte, f.Length)
				if err = s.ReadPayload(p, time.Minute); err == nil && f.Op == OpAppendRoot {
					err = s.Prove(merkle.LeafHash(merkle.BLAKE3, p))
				}
			} else if err == nil {
				err = lcfs.Corrupt // another length: it would wait for more
			}
			if free := op == OpData && at >= FrameHeaderSize+pki.FrameMACSize; (err == nil) != free {
				t.Errorf("operation %d, byte %d changed: %v", op, at, err)
			}
			c.Close()
			s.Close()
		}
	}
}

// A reader that does not call Prove gets no further frames.
func TestAppendAsServersKnowIt(t *testing.T) { synctest.Test(t, testAppendAsServersKnowIt) }

func testAppendAsServersKnowIt(t *testing.T) {
	old := appendDataWelcome(nil, [16]byte{3}, 0)
	clear(old[12:16])
	if _, features, _, err := parseDataWelcome(old); err != nil || features != 0 {
		t.Errorf("a server of the first release: features %d, %v", features, err)
	}
	for _, roots := range []bool{false, true} {
		c, s := newDataConnPair(t, func(b []byte) []byte { return b })
		c.roots = c.roots && roots
		go func() {
			_ = c.WriteAppend(Frame{}, make([]byte, 20), lcfs.Hash{1})
			_ = c.WriteFrame(Frame{Op: OpClose}, nil)
		}()
		f, err := s.ReadFrame(time.Minute)
		if err = errors.Join(err, s.ReadPayload(make([]byte, 20), time.Minute)); err != nil ||
			(f.Op == OpAppendRoot) != roots {
			t.Errorf("server knows roots: %t; it gets operation %d, %v", roots, f.Op, err)
		}
		_, err = s.ReadFrame(time.Minute)
		if err = errors.Join(err, s.ReadPayload(nil, time.Minute)); (err == nil) == roots {
			t.Errorf("server knows roots: %t; what follows: %v", roots, err)
		}
	}
}

// A peer without the ticket's secret cannot make the server hold much memory.
func TestLargeFirstFrame(t *testing.T) { synctest.Test(t, testLargeFirstFrame) }

func testLargeFirstFrame(t *testing.T) {
	c, s := newDataConnPair(t, func(b []byte) []byte { return b })
	go func() { _ = c.WriteFrame(Frame{Op: OpAppend}, make([]byte, maxFirstPayload+1)) }()
	if _, err := s.ReadFrame(time.Minute); !errors.Is(err, lcfs.Corrupt) {
		t.Errorf("got %v", err)
	}
}

// A peer without a secret can connect, but not stay.
func TestStranger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := newDataConnPair(t, func(b []byte) []byte { return b })
		if _, err := s.ReadFrame(0); !errors.Is(err, lcfs.Unavailable) {
			t.Errorf("without a frame: %v", err)
		}
		c.Close()
		c, s = newDataConnPair(t, func(b []byte) []byte { return b })
		began, far := time.Now(), c.conn
		go func() { // keeps sending
			for range 50 {
				time.Sleep(200 * time.Millisecond)
				if _, err := far.Write([]byte{0}); err != nil {
					return
				}
			}
		}()
		if _, err := s.ReadFrame(time.Minute); !errors.Is(err, lcfs.Unavailable) || time.Since(began) != HelloTimeout {
			t.Errorf("with a frame that trickles in: %v after %v", err, time.Since(began))
		}
		s.Close()
		c, s = newDataConnPair(t, func(b []byte) []byte { return b })
		go func() {
			for i := range 2 {
				time.Sleep(time.Duration(i) * time.Minute)
				_ = c.WriteFrame(Frame{Op: OpRead}, nil)
			}
		}()
		for range 2 {
			_, err := s.ReadFrame(0)
			if err = errors.Join(err, s.ReadPayload(nil, 0)); err != nil {
				t.Errorf("somebody who does: %v", err)
			}
		}
	})
}

func TestStatus(t *testing.T) {
	err := FromStatus(ToStatus(&lcfs.Error{Op: "x", Kind: lcfs.Conflict, Err: errors.New("why")}))
	if !errors.Is(err, lcfs.Conflict) || err.Error() != "master: version conflict: x: version conflict: why" {
		t.Errorf("got %v", err)
	}
	if ToStatus(nil) != nil || FromStatus(nil) != nil {
		t.Error("no error becomes one")
	}
}
