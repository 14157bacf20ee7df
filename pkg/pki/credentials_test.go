package pki

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"lcfs/pkg/lcfs"
)

const testHour = 500000

var (
	testNow    = time.Unix(testHour*3600, 0)
	testExpiry = testNow.Add(5 * time.Second).UnixMilli()
	testRoot   = lcfs.Hash(bytes.Repeat([]byte{0x22}, 32))
)

func testTicketKey() (k TicketKey) {
	for i := range k {
		k[i] = byte(i)
	}
	return k
}

func testTicket() Ticket {
	return Ticket{Server: "cs-1", Session: lcfs.SessionID(bytes.Repeat([]byte{0x11}, 16)), Role: lcfs.RoleClient,
		Expiry: testExpiry}
}

func testCapability() Capability {
	c := Capability{
		Server: "cs-1", Session: testTicket().Session, Epoch: 0x0102030405060708,
		Ops: OpRead | OpAppend | OpSync, MaxLen: lcfs.MaxChunkSize, Expiry: testExpiry, Hour: testHour,
	}
	for i := range c.Header {
		c.Header[i] = byte(i)
	}
	return c
}

// testKeys returns the keyring of server id after the leader has sent it the keys at testNow.
func testKeys(id lcfs.ServerID) *ServerKeys {
	s := NewServerKeys(id)
	s.Set(testTicketKey().ServerKeys(id, testNow)...)
	return s
}

// readVectors reads what testdata/vectors.py computed.
func readVectors(t testing.TB) map[string]string {
	b, err := os.ReadFile("testdata/vectors.txt")
	if err != nil {
		t.Fatal(err)
	}
	m := map[string]string{}
	for line := range strings.Lines(string(b)) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		m[name] = value
	}
	return m
}

func TestGoldenBytes(t *testing.T) {
	want := readVectors(t)
	check := func(name string, got []byte) {
		t.Helper()
		if want[name] != hex.EncodeToString(got) {
			t.Errorf("%s\n got %x\nwant %s", name, got, want[name])
		}
	}
	k := testTicketKey().Server("cs-1", testHour)
	check("server-key", k.Key[:])
	ticket, secret := k.Ticket(testTicket())
	check("ticket", ticket)
	check("ticket-secret", secret[:])
	capability, receiptKey := k.Capability(testCapability())
	check("capability", capability)
	check("receipt-key", receiptKey[:])
	c := testCapability()
	r := receiptKey.Receipt(&c, 42, 7, 65600, testRoot)
	check("receipt", r.Append(nil))
	toServer, toClient := ChannelKeys(secret, [16]byte(bytes.Repeat([]byte{0x33}, 16)),
		[16]byte(bytes.Repeat([]byte{0x44}, 16)))
	check("to-server", toServer[:])
	check("to-client", toClient[:])
	f, err := NewFrameMAC(toServer)
	if err != nil {
		t.Fatal(err)
	}
	check("frame-mac", f.Sum(nil, 9, []byte("header"), []byte("payload")))
	hash := testToken().Hash()
	check("token-hash", hash[:])
	if got := testToken().String(); got != want["token"] {
		t.Errorf("token\n got %s\nwant %s", got, want["token"])
	}
}

func TestHMAC(t *testing.T) {
	key := [32]byte(testTicketKey())
	for n := range maxMessage + 1 {
		msg := bytes.Repeat([]byte{byte(n)}, n)
		h := hmac.New(sha256.New, key[:])
		h.Write(msg)
		if got := hmacSHA256(&key, msg); !bytes.Equal(got[:], h.Sum(nil)) {
			t.Fatalf("differs from crypto/hmac at %d bytes", n)
		}
	}
}

func wantRefused(t *testing.T, what string, err error) {
	t.Helper()
	if !errors.Is(err, lcfs.Unauthenticated) {
		t.Errorf("%s: got %v, want %v", what, err, lcfs.Unauthenticated)
	}
}

func TestTicket(t *testing.T) {
	wire, secret := testTicketKey().Server("cs-1", testHour).Ticket(testTicket())
	got, gotSecret, err := testKeys("cs-1").OpenTicket(wire, testNow)
	if err != nil || got != testTicket() || gotSecret != secret {
		t.Fatalf("got %+v, %v", got, err)
	}
	_, _, err = testKeys("cs-2").OpenTicket(wire, testNow)
	wantRefused(t, "other server", err)
	common, other := NewCommon(testHour, testTicket()), testTicketKey().Server("cs-2", testHour)
	if !bytes.Equal(common.For("cs-1"), wire) {
		t.Errorf("made of what all have in common: %x, want %x", common.For("cs-1"), wire)
	}
	_, theirs, err := testKeys("cs-2").OpenTicket(common.For("cs-2"), testNow)
	if err != nil || theirs == secret || theirs != other.Secret(&common, "cs-2") {
		t.Errorf("the secret for another server is %x, %v", theirs, err)
	}
	if first := testTicketKey().Server("cs-1", testHour); first.Secret(&common, "cs-2") == theirs {
		t.Error("the key of one server gives the secret for another")
	}
	own := testTicket()
	own.Server = ""
	if back, hour := common.Ticket(); back != own || hour != testHour {
		t.Errorf("got back %+v of hour %d", back, hour)
	}
	_, _, err = testKeys("cs-1").OpenTicket(wire, testNow.Add(5*time.Second))
	wantRefused(t, "expired", err)
	_, _, err = NewServerKeys("cs-1").OpenTicket(wire, testNow)
	wantRefused(t, "no keys yet", err)
	for bit := range 8 * len(wire) {
		// a changed ticket is refused, or its secret is one that nobody was told
		bad := bytes.Clone(wire)
		bad[bit/8] ^= 1 << (bit % 8)
		if _, s, err := testKeys("cs-1").OpenTicket(bad, testNow); err == nil && s == secret {
			t.Errorf("bit %d can be flipped", bit)
		}
	}
}

func TestCapability(t *testing.T) {
	wire, key := testTicketKey().Server("cs-1", testHour).Capability(testCapability())
	got, gotKey, err := testKeys("cs-1").OpenCapability(wire, testNow)
	if err != nil || got != testCapability() || gotKey != key {
		t.Fatalf("got %+v, %v", got, err)
	}
	_, _, err = testKeys("cs-2").OpenCapability(wire, testNow)
	wantRefused(t, "other server", err)
	_, _, err = testKeys("cs-1").OpenCapability(wire, testNow.Add(5*time.Second))
	wantRefused(t, "expired", err)
	foreign := NewServerKeys("cs-1")
	foreign.Set(NewTicketKey().ServerKeys("cs-1", testNow)...)
	_, _, err = foreign.OpenCapability(wire, testNow)
	wantRefused(t, "foreign cluster", err)
	for bit := range 8 * len(wire) {
		bad := bytes.Clone(wire)
		bad[bit/8] ^= 1 << (bit % 8)
		if _, _, err := testKeys("cs-1").OpenCapability(bad, testNow); err == nil {
			t.Errorf("bit %d can be flipped", bit)
		}
	}
	for n := range wire {
		if _, _, err := testKeys("cs-1").OpenCapability(wire[:n], testNow); err == nil {
			t.Errorf("cut to %d bytes it is taken", n)
		}
	}
}

func TestPermits(t *testing.T) {
	for _, c := range []struct {
		what   string
		change func(t *Ticket, op *Ops, h *ChunkHeader, e *lcfs.Epoch, end *int64)
		ok     bool
	}{
		{"as meant", func(*Ticket, *Ops, *ChunkHeader, *lcfs.Epoch, *int64) {}, true},
		{"two operations", func(_ *Ticket, op *Ops, _ *ChunkHeader, _ *lcfs.Epoch,
			_ *int64) {
			*op = OpAppend | OpSync
		}, true},
		{"by a chunkserver, along the chain", func(t *Ticket, _ *Ops, _ *ChunkHeader, _ *lcfs.Epoch, _ *int64) {
			*t = Ticket{Role: lcfs.RoleChunkserver}
		}, true},
		{"other session", func(t *Ticket, _ *Ops, _ *ChunkHeader, _ *lcfs.Epoch, _ *int64) { t.Session[0]++ }, false},
		{"no role", func(t *Ticket, _ *Ops, _ *ChunkHeader, _ *lcfs.Epoch, _ *int64) { t.Role = 0 }, false},
		{"other operation", func(_ *Ticket, op *Ops, _ *ChunkHeader, _ *lcfs.Epoch, _ *int64) { *op = OpCopy }, false},
		{"one operation too many", func(_ *Ticket, op *Ops, _ *ChunkHeader, _ *lcfs.Epoch,
			_ *int64) {
			*op = OpRead | OpCopy
		}, false},
		{"no operation", func(_ *Ticket, op *Ops, _ *ChunkHeader, _ *lcfs.Epoch, _ *int64) { *op = 0 }, false},
		{"other chunk", func(_ *Ticket, _ *Ops, h *ChunkHeader, _ *lcfs.Epoch, _ *int64) { h[9]++ }, false},
		{"other epoch", func(_ *Ticket, _ *Ops, _ *ChunkHeader, e *lcfs.Epoch, _ *int64) { *e++ }, false},
		{"too long", func(_ *Ticket, _ *Ops, _ *ChunkHeader, _ *lcfs.Epoch, end *int64) { *end++ }, false},
		{"overflow", func(_ *Ticket, _ *Ops, _ *ChunkHeader, _ *lcfs.Epoch, end *int64) { *end = -1 }, false},
	} {
		capability, ticket, op := testCapability(), testTicket(), OpAppend
		header, epoch, end := capability.Header, capability.Epoch, capability.MaxLen
		c.change(&ticket, &op, &header, &epoch, &end)
		err := capability.Permits(&ticket, op, &header, epoch, end)
		if c.ok && err != nil {
			t.Errorf("%s: %v", c.what, err)
		} else if !c.ok {
			wantRefused(t, c.what, err)
		}
	}
}

func TestHoursRollOver(t *testing.T) {
	server := NewServerKeys("cs-1")
	for age := range int64(8) {
		now := testNow.Add(time.Duration(age) * time.Hour)
		server.Set(testTicketKey().ServerKeys("cs-1", now)...)
		for hour := Hour(now) - 5; hour <= Hour(now)+5; hour++ {
			c := testCapability()
			c.Expiry = now.Add(time.Minute).UnixMilli()
			wire, _ := testTicketKey().Server("cs-1", hour).Capability(c)
			_, _, err := server.OpenCapability(wire, now)
			if want := hour >= Hour(now)-2 && hour <= Hour(now)+1; want != (err == nil) {
				t.Errorf("signed %d hours from now: %v", hour-Hour(now), err)
			}
		}
	}
	// The leader's next keys are late by an hour: the key for this one came ahead.
	now := testNow.Add(8 * time.Hour)
	c := testCapability()
	c.Expiry = now.Add(time.Minute).UnixMilli()
	wire, _ := testTicketKey().Server("cs-1", Hour(now)).Capability(c)
	if _, _, err := server.OpenCapability(wire, now); err != nil {
		t.Error(err)
	}
}

// TestEndedSession signs a ticket that never expires, in the hour after its session has
// ended, as by a master whose clock is ahead. It is refused as long as there is a key
// for it, and forgotten then.
func TestEndedSession(t *testing.T) {
	ticket := testTicket()
	ticket.Expiry = 1 << 60
	wire, _ := testTicketKey().Server("cs-1", testHour+1).Ticket(ticket)
	told, other := testKeys("cs-1"), testKeys("cs-1")
	told.End(testNow, ticket.Session)
	opened, forgotten := 0, -1
	for hour := range 10 {
		now := testNow.Add(time.Duration(hour) * time.Hour)
		for _, s := range []*ServerKeys{told, other} {
			s.Set(testTicketKey().ServerKeys("cs-1", now)...)
			s.End(now)
		}
		if _, _, err := other.OpenTicket(wire, now); err == nil {
			opened++
		}
		_, _, err := told.OpenTicket(wire, now)
		wantRefused(t, fmt.Sprintf("the ticket after %d hours", hour), err)
		if forgotten < 0 && len(told.ended) == 0 {
			forgotten = hour
		}
	}
	if opened != keyHours || forgotten != keyHours {
		t.Errorf("others open it in %d hours, and after %d it is forgotten", opened, forgotten)
	}
}

func TestReceipt(t *testing.T) {
	wire, mountKey := testTicketKey().Server("cs-1", testHour).Capability(testCapability())
	c, serverKey, err := testKeys("cs-1").OpenCapability(wire, testNow)
	if err != nil {
		t.Fatal(err)
	}
	signed := serverKey.Receipt(&c, 42, 7, 65600, testRoot)
	both := signed.Append(signed.Append(nil))
	r, rest, err := ParseReceipt(both)
	if err != nil || r != signed || len(rest) != len(both)/2 {
		t.Fatalf("got %+v, %d bytes left, %v", r, len(rest), err)
	}
	leader := testTicketKey()
	check := func(r Receipt, session lcfs.SessionID, header ChunkHeader, chunk lcfs.ChunkID, length int64,
		root lcfs.Hash) error {
		return leader.CheckReceipt(&r, session, &header, chunk, length, root)
	}
	if err := mountKey.Check(&r, 7, 65600, testRoot); err != nil {
		t.Error("mount:", err)
	}
	if err := check(r, c.Session, c.Header, 7, 65600, testRoot); err != nil {
		t.Error("leader:", err)
	}
	wantRefused(t, "mount: other length", mountKey.Check(&r, 7, 65601, testRoot))
	wantRefused(t, "mount: other key", ReceiptKey{}.Check(&r, 7, 65600, testRoot))
	wantRefused(t, "other session", check(r, lcfs.SessionID{}, c.Header, 7, 65600, testRoot))
	wantRefused(t, "other header", check(r, c.Session, ChunkHeader{}, 7, 65600, testRoot))
	wantRefused(t, "other chunk", check(r, c.Session, c.Header, 8, 65600, testRoot))
	wantRefused(t, "other length", check(r, c.Session, c.Header, 7, 65601, testRoot))
	wantRefused(t, "other root", check(r, c.Session, c.Header, 7, 65600, lcfs.Hash{}))
	for what, change := range map[string]func(*Receipt){
		"other server": func(r *Receipt) { r.Server = "cs-2" },
		"other epoch":  func(r *Receipt) { r.Epoch++ },
		"other nonce":  func(r *Receipt) { r.Nonce++ },
		"other hour":   func(r *Receipt) { r.Hour++ },
		"other expiry": func(r *Receipt) { r.Expiry++ },
		"other mac":    func(r *Receipt) { r.MAC[15]++ },
	} {
		bad := r
		change(&bad)
		wantRefused(t, what, check(bad, c.Session, c.Header, 7, 65600, testRoot))
	}
}

func TestFrameMAC(t *testing.T) {
	toServer, toClient := ChannelKeys([32]byte{1}, [16]byte{2}, [16]byte{3})
	here, err := NewFrameMAC(toServer)
	if err != nil {
		t.Fatal(err)
	}
	there, _ := NewFrameMAC(toServer)
	back, _ := NewFrameMAC(toClient)
	header, payload := []byte("header of a frame"), bytes.Repeat([]byte("payload"), 1000)
	tag := here.Sum([]byte("kept"), 5, header, payload)
	if !bytes.HasPrefix(tag, []byte("kept")) || len(tag) != 4+FrameMACSize {
		t.Fatalf("%d bytes", len(tag))
	}
	tag = tag[4:]
	if !there.Check(tag, 5, header, payload) {
		t.Error("refuses what is right")
	}
	moved := append(bytes.Clone(header), payload[0])
	for what, ok := range map[string]bool{
		"counter":         there.Check(tag, 6, header, payload),
		"direction":       back.Check(tag, 5, header, payload),
		"header":          there.Check(tag, 5, header[1:], payload),
		"payload":         there.Check(tag, 5, header, payload[1:]),
		"border":          there.Check(tag, 5, moved, payload[1:]),
		"no payload":      there.Check(tag, 5, header, nil),
		"tag of 15 bytes": there.Check(tag[:15], 5, header, payload),
	} {
		if ok {
			t.Errorf("other %s is taken", what)
		}
	}
}

func TestNewerFormatsAreNamed(t *testing.T) {
	keys := testKeys("cs-1")
	newer := append([]byte{9}, make([]byte, 200)...)
	_, _, ticket := keys.OpenTicket(newer, testNow)
	_, _, capability := keys.OpenCapability(newer, testNow)
	_, _, receipt := ParseReceipt(newer)
	_, ca := ParseCA(newer)
	_, token := ParseToken("lcfs2-abc")
	_, identity := parseIdentity([]byte("lcfs identity 9: x\n"))
	for _, err := range []error{ticket, capability, receipt, ca, token, identity} {
		if !errors.Is(err, lcfs.VersionMismatch) {
			t.Errorf("got %v", err)
		}
	}
}

func BenchmarkSecret(b *testing.B) {
	key, c := testTicketKey().Server("cs-1", testHour), NewCommon(testHour, testTicket())
	b.ReportAllocs()
	for b.Loop() {
		key.Secret(&c, "cs-1")
	}
}

func BenchmarkCapability(b *testing.B) {
	key, c, keys := testTicketKey().Server("cs-1", testHour), testCapability(), testKeys("cs-1")
	wire, _ := key.Capability(c)
	b.Run("sign", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			key.Capability(c)
		}
	})
	b.Run("open", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			keys.OpenCapability(wire, testNow)
		}
	})
}

func BenchmarkFrameMAC(b *testing.B) {
	f, _ := NewFrameMAC([32]byte{})
	header, payload, tag := make([]byte, 64), make([]byte, 1<<20), make([]byte, 0, 16)
	b.SetBytes(int64(len(payload)))
	b.ReportAllocs()
	for b.Loop() {
		f.Sum(tag, 1, header, payload)
	}
}

func FuzzCredentials(f *testing.F) {
	k := testTicketKey().Server("cs-1", testHour)
	ticket, _ := k.Ticket(testTicket())
	capability, key := k.Capability(testCapability())
	c := testCapability()
	r := key.Receipt(&c, 1, 2, 3, testRoot)
	f.Add(ticket)
	f.Add(capability)
	f.Add(r.Append(nil))
	keys := testKeys("cs-1")
	f.Fuzz(func(t *testing.T, b []byte) {
		if ticket, _, err := keys.OpenTicket(b, testNow); err == nil {
			if wire, _ := testTicketKey().Server("cs-1", 0).Ticket(ticket); !bytes.Equal(wire[5:], b[5:]) {
				t.Errorf("%x is read as %x", b, wire)
			}
		}
		if c, _, err := keys.OpenCapability(b, testNow); err == nil && c != testCapability() {
			t.Errorf("%x is taken", b)
		}
		if r, rest, err := ParseReceipt(b); err == nil && !bytes.Equal(append(r.Append(nil), rest...), b) {
			t.Errorf("%x is read as %x", b, r.Append(nil))
		}
	})
}
