package seal

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/tink-crypto/tink-go/v2/daead/subtle"

	"lcfs/pkg/lcfs"
)

func testKeys(t testing.TB) *Keys {
	t.Helper()
	k, err := NewKeys(lcfs.VolumeID{1, 2, 3}, 0, 1, &[32]byte{9, 8, 7})
	if err != nil {
		t.Fatal(err)
	}
	return k
}

func testHeader(suite uint8) Header {
	return Header{Chunk: 0x1_0000_0000_0007, D: 0, E: 1, Suite: suite, Salt: lcfs.Salt{5}, VID: [16]byte{1, 2, 3}}
}

func testChunk(t testing.TB, suite uint8) *Chunk {
	t.Helper()
	c, err := testKeys(t).Chunk(testHeader(suite), lcfs.BlockSize)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func wantKind(t testing.TB, what string, err error, k lcfs.Kind) {
	t.Helper()
	if !errors.Is(err, k) {
		t.Errorf("%s: error %v, want kind %v", what, err, k)
	}
}

func TestBlock(t *testing.T) {
	fid, plain := lcfs.FID{1}, bytes.Repeat([]byte("lcfs"), 3000)
	for _, suite := range []uint8{SuiteAES256GCM, SuiteChaCha20Poly1305} {
		c := testChunk(t, suite)
		block := c.Seal([]byte("before"), 64, fid, 0, plain)
		if string(block[:6]) != "before" || len(block) != 6+len(plain)+lcfs.BlockOverhead {
			t.Fatalf("suite %d: %d bytes", suite, len(block))
		}
		block = block[6:]
		if got, err := c.Open([]byte("x"), block, 64, fid, 0); err != nil ||
			!bytes.Equal(got, append([]byte("x"), plain...)) {
			t.Fatalf("suite %d: %v", suite, err)
		}
		open := func(what string, b []byte, off uint32, fid lcfs.FID, codec uint8) {
			_, err := c.Open(nil, b, off, fid, codec)
			wantKind(t, what, err, lcfs.Corrupt)
		}
		open("another offset", block, 65, fid, 0)
		open("another file", block, 64, lcfs.FID{2}, 0)
		open("another codec", block, 64, fid, 1)
		open("shorter", block[:len(block)-1], 64, fid, 0)
		open("empty", nil, 64, fid, 0)
		for _, i := range []int{0, 8, len(block) - 1} {
			bad := bytes.Clone(block)
			bad[i] ^= 1
			open("changed", bad, 64, fid, 0)
		}
		if bytes.Equal(block, c.Seal(nil, 64, fid, 0, plain)) {
			t.Error("two sealings use one nonce")
		}
	}
}

func TestBlockInPlace(t *testing.T) {
	c, plain := testChunk(t, SuiteAES256GCM), bytes.Repeat([]byte{7}, 5000)
	buf := make([]byte, 8+len(plain)+16)
	copy(buf[8:], plain)
	block := c.Seal(buf[:0], 64, lcfs.FID{}, 0, buf[8:8+len(plain)])
	if &block[0] != &buf[0] || bytes.Contains(block, plain[:16]) {
		t.Fatal("not sealed in place")
	}
	got, err := c.Open(block[8:8], block, 64, lcfs.FID{}, 0)
	if err != nil || !bytes.Equal(got, plain) || &got[0] != &buf[8] {
		t.Fatalf("not opened in place: %v", err)
	}
}

func TestChunkRefuses(t *testing.T) {
	k := testKeys(t)
	for what, change := range map[string]func(*Header){
		"volume": func(h *Header) { h.VID[15] = 1 },
		"domain": func(h *Header) { h.D = 1 },
		"epoch":  func(h *Header) { h.E = 2 },
	} {
		h := testHeader(SuiteAES256GCM)
		change(&h)
		_, err := k.Chunk(h, lcfs.BlockSize)
		wantKind(t, what, err, lcfs.Corrupt)
	}
	_, err := k.Chunk(testHeader(3), lcfs.BlockSize)
	wantKind(t, "suite", err, lcfs.VersionMismatch)
}

func TestHeader(t *testing.T) {
	h := testHeader(SuiteAES256GCM)
	b := h.Append(nil)
	if got, err := ParseHeader(b); err != nil || got != h || len(b) != lcfs.ChunkHeaderSize {
		t.Fatalf("%+v, %v", got, err)
	}
	_, err := ParseHeader(b[:63])
	wantKind(t, "short", err, lcfs.Corrupt)
	b[8]++
	_, err = ParseHeader(b)
	wantKind(t, "version", err, lcfs.VersionMismatch)
}

func TestNames(t *testing.T) {
	k, dir := testKeys(t), lcfs.FID{4}
	for _, name := range []string{"a", "...", "a b\n\xff", strings.Repeat("x", 32), strings.Repeat("x", 33),
		strings.Repeat("y", 255)} {
		sealed, err := k.SealName(dir, name)
		if err != nil || len(sealed)%16 != 0 || len(sealed) > MaxSealedName {
			t.Fatalf("%q: %d bytes, %v", name, len(sealed), err)
		}
		if got, err := k.OpenName(dir, sealed); err != nil || got != name {
			t.Fatalf("%q: %q, %v", name, got, err)
		}
		_, err = k.OpenName(lcfs.FID{5}, sealed)
		wantKind(t, "another directory", err, lcfs.Corrupt)
		_, err = k.OpenXattrName(dir, sealed)
		wantKind(t, "as an attribute", err, lcfs.Corrupt)
		again, _ := k.SealName(dir, name)
		if !bytes.Equal(sealed, again) {
			t.Error("a name has two sealed forms")
		}
	}
	for _, name := range []string{"", ".", "..", "a/b", "a\x00", "\x00"} {
		_, err := k.SealName(dir, name)
		wantKind(t, name, err, lcfs.Invalid)
	}
	_, err := k.SealName(dir, strings.Repeat("x", 256))
	wantKind(t, "256 bytes", err, lcfs.NameTooLong)
	if sealed, err := k.SealXattrName(dir, "user.a/b"); err != nil {
		t.Error(err)
	} else if got, err := k.OpenXattrName(dir, sealed); err != nil || got != "user.a/b" {
		t.Errorf("%q, %v", got, err)
	}
}

// TestOpenNameChecks seals, with the right key, names that no honest mount would write.
func TestOpenNameChecks(t *testing.T) {
	k, dir := testKeys(t), lcfs.FID{4}
	pad := func(s string, n int) string { return s + strings.Repeat("\x00", n-len(s)) }
	for _, plain := range []string{"", pad("", 32), pad(".", 32), pad("..", 32), pad("a/b", 32), pad("a\x00b", 32), "a",
		pad("a", 64),
		strings.Repeat("x", 256)} {
		s := k.getScratch()
		b := append(make([]byte, 16), plain...)
		k.name.seal(s, append([]byte(labelName), dir[:]...), b)
		k.putScratch(s)
		_, err := k.OpenName(dir, b)
		wantKind(t, plain, err, lcfs.Corrupt)
	}
}

func TestValues(t *testing.T) {
	k, owner := testKeys(t), lcfs.FID{4}
	for _, n := range []int{0, 1, 15, 16, 17, 4095, lcfs.MaxXattr} {
		v := bytes.Repeat([]byte{3}, n)
		sealed := k.SealValue(owner, ValueXattr, v)
		if got, err := k.OpenValue(owner, ValueXattr, sealed); err != nil || !bytes.Equal(got, v) {
			t.Fatalf("%d bytes: %v", n, err)
		}
		if bytes.Equal(sealed, k.SealValue(owner, ValueXattr, v)) {
			t.Error("a value sealed twice shows that it is the same")
		}
		_, err := k.OpenValue(owner, ValueSymlink, sealed)
		wantKind(t, "another kind", err, lcfs.Corrupt)
		_, err = k.OpenValue(lcfs.FID{5}, ValueXattr, sealed)
		wantKind(t, "another owner", err, lcfs.Corrupt)
		_, err = k.OpenValue(owner, ValueXattr, sealed[:len(sealed)-1])
		wantKind(t, "cut", err, lcfs.Corrupt)
	}
	_, err := k.OpenValue(owner, ValueXattr, nil)
	wantKind(t, "empty", err, lcfs.Corrupt)
}

func TestDigest(t *testing.T) {
	k, dir := testKeys(t), lcfs.FID{4}
	a, b := k.Item(ItemDentry, dir, []byte("a")), k.Item(ItemDentry, dir, []byte("b"))
	if a == b || a == k.Item(ItemExtent, dir, []byte("a")) || a == k.Item(ItemDentry, lcfs.FID{5}, []byte("a")) {
		t.Error("different rows have one item")
	}
	var d, e Digest
	d.Add(a)
	d.Add(b)
	e.Add(b)
	e.Add(a)
	if d != e {
		t.Error("the order of rows matters")
	}
	d.Sub(a)
	if d != b {
		t.Error("a row taken out has left something")
	}
	d.Sub(b)
	if d != (Digest{}) {
		t.Error("a digest without rows is not zero")
	}
	one, minus := Digest{31: 1}, Digest(bytes.Repeat([]byte{0xff}, 32))
	if minus.Add(one); minus != (Digest{}) {
		t.Error("carries are lost")
	}
	if minus.Sub(one); minus != Digest(bytes.Repeat([]byte{0xff}, 32)) {
		t.Error("borrows are lost")
	}
}

func TestAuthenticators(t *testing.T) {
	k, fields := testKeys(t), []byte("fields of an inode")
	p := Sums{Rows: Digest{1}, Xattrs: Digest{2}}
	auth := k.Authenticate(fields, p)
	if got, err := k.Verify(fields, auth); err != nil || got != p {
		t.Fatalf("%v, %v", got, err)
	}
	if bytes.Contains(auth, p.Rows[:]) {
		t.Error("the digest can be read")
	}
	_, err := k.Verify([]byte("fields of an inodf"), auth)
	wantKind(t, "other fields", err, lcfs.Corrupt)
	for i := range auth {
		bad := bytes.Clone(auth)
		bad[i] ^= 1
		_, err := k.Verify(fields, bad)
		wantKind(t, "changed", err, lcfs.Corrupt)
	}
	for _, bad := range [][]byte{nil, {}, {1}, auth[:17], append(bytes.Clone(auth), 0)} {
		_, err := k.Verify(fields, bad)
		wantKind(t, "another length", err, lcfs.Corrupt)
	}
	w := k.AuthenticateWindow(fields, p.Rows)
	if got, err := k.VerifyWindow(fields, w); err != nil || got != p.Rows {
		t.Fatalf("%v, %v", got, err)
	}
	_, err = k.VerifyWindow(fields, auth)
	wantKind(t, "an inode's as a window's", err, lcfs.Corrupt)
	w[20] ^= 1
	_, err = k.VerifyWindow(fields, w)
	wantKind(t, "changed window", err, lcfs.Corrupt)
}

func TestTags(t *testing.T) {
	k, dir, row := testKeys(t), lcfs.FID{4}, []byte("row")
	tag := k.DentryTag(dir, row)
	if err := k.VerifyDentryTag(dir, row, tag); err != nil || len(tag) != TagSize {
		t.Error(err)
	}
	wantKind(t, "another directory", k.VerifyDentryTag(lcfs.FID{5}, row, tag), lcfs.Corrupt)
	wantKind(t, "no tag", k.VerifyDentryTag(dir, row, nil), lcfs.Corrupt)
	wantKind(t, "a short tag", k.VerifyDentryTag(dir, row, tag[:1]), lcfs.Corrupt)

	h := testHeader(SuiteAES256GCM).Append(nil)
	mac := k.CommitMAC(h, 1000, lcfs.Hash{1})
	if err := k.VerifyCommit(h, 1000, lcfs.Hash{1}, mac); err != nil {
		t.Error(err)
	}
	wantKind(t, "another length", k.VerifyCommit(h, 1001, lcfs.Hash{1}, mac), lcfs.Corrupt)
}

func TestWrap(t *testing.T) {
	k, inner := testKeys(t), &[32]byte{77}
	w := k.Wrap(0, 2, inner)
	if got, err := k.Unwrap(0, 2, w); err != nil || *got != *inner || len(w) != WrappedSize {
		t.Fatal(err)
	}
	_, err := k.Unwrap(0, 3, w)
	wantKind(t, "another epoch", err, lcfs.Corrupt)
	_, err = k.Unwrap(0, 2, nil)
	wantKind(t, "nothing", err, lcfs.Corrupt)
}

// TestSIVAgainstTink compares every length around the block borders with tink's implementation.
func TestSIVAgainstTink(t *testing.T) {
	key := bytes.Repeat([]byte{1, 2, 3, 4, 5, 6, 7, 8}, 8)
	ours := newSIV(key)
	theirs, err := subtle.NewAESSIV(key)
	if err != nil {
		t.Fatal(err)
	}
	var s scratch
	for n := range 600 {
		plain, ad := bytes.Repeat([]byte{byte(n)}, n), bytes.Repeat([]byte{1}, n%70)
		b := append(make([]byte, 16), plain...)
		ours.seal(&s, ad, b)
		want, err := theirs.EncryptDeterministically(plain, ad)
		if err != nil || !bytes.Equal(b, want) {
			t.Fatalf("%d bytes differ", n)
		}
		if !ours.open(&s, ad, b) || !bytes.Equal(b[16:], plain) {
			t.Fatalf("%d bytes do not open", n)
		}
	}
}

func TestConcurrentUse(t *testing.T) {
	k, c := testKeys(t), testChunk(t, SuiteAES256GCM)
	want, _ := k.SealName(lcfs.FID{}, "name")
	item := k.Item(ItemDentry, lcfs.FID{}, want)
	done := make(chan bool)
	for range 4 {
		go func() {
			ok := true
			for i := range uint32(500) {
				got, _ := k.SealName(lcfs.FID{}, "name")
				p, err := c.Open(nil, c.Seal(nil, i, lcfs.FID{}, 0, got), i, lcfs.FID{}, 0)
				ok = ok && err == nil && bytes.Equal(p, want) && k.Item(ItemDentry, lcfs.FID{}, p) == item
			}
			done <- ok
		}()
	}
	for range 4 {
		if !<-done {
			t.Error("results differ under concurrent use")
		}
	}
}
