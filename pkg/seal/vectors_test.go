package seal

import (
	"bytes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"io/fs"
	"os"
	"strings"
	"testing"

	"github.com/c2sp/wycheproof"
	"golang.org/x/crypto/chacha20poly1305"

	"lcfs/pkg/lcfs"
)

// countingBytes returns what testdata/vectors.py calls bytes(range(from, from+n)).
func countingBytes(from, n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(from + i)
	}
	return b
}

// TestVectors holds every construction against testdata/vectors.py, a second implementation.
func TestVectors(t *testing.T) {
	file, err := os.ReadFile("testdata/vectors.json")
	if err != nil {
		t.Fatal(err)
	}
	var texts map[string]string
	if err := json.Unmarshal(file, &texts); err != nil {
		t.Fatal(err)
	}
	vectors := map[string][]byte{}
	for name, s := range texts {
		if vectors[name], err = hex.DecodeString(s); err != nil {
			t.Fatal(err)
		}
	}
	check := func(name string, got []byte, err error) {
		t.Helper()
		want, ok := vectors[name]
		delete(vectors, name)
		if err != nil || !ok || !bytes.Equal(got, want) {
			t.Errorf("%s: got %x, %v, want %x", name, got, err, want)
		}
	}
	opens := func(name string, want []byte, open func(sealed []byte) ([]byte, error)) {
		t.Helper()
		got, err := open(vectors[name])
		delete(vectors, name)
		if err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s: opened %q, %v, want %q", name, got, err, want)
		}
	}
	checkVectors(t, check, opens)
	for name := range vectors {
		t.Errorf("%s is not tested", name)
	}
}

func checkVectors(t *testing.T, check func(string, []byte, error),
	opens func(string, []byte, func([]byte) ([]byte, error))) {
	vid, key := lcfs.VolumeID(countingBytes(0, 32)), [32]byte(countingBytes(32, 32))
	fid := lcfs.FID(countingBytes(64, 16))
	k, err := NewKeys(vid, 3, 5, &key)
	if err != nil {
		t.Fatal(err)
	}
	commitment := Commitment(vid, 3, 5, &key)
	check("commitment", commitment[:], nil)
	check("wrap", k.Wrap(3, 4, (*[32]byte)(&vid)), nil)

	text := []byte(strings.Repeat("The quick brown fox jumps over the lazy dog. ", 5))
	h := Header{Chunk: 0x0001000000000007, D: 3, E: 5, Suite: 1, Salt: lcfs.Salt(countingBytes(80, 16)),
		VID: [16]byte(vid[:])}
	header := h.Append(nil)
	check("header", header, nil)
	block := func(suite, codec uint8) func([]byte) ([]byte, error) {
		h.Suite = suite
		c, err := k.Chunk(h, lcfs.BlockSize)
		if err != nil {
			t.Fatal(err)
		}
		return func(b []byte) ([]byte, error) { return c.Open(nil, b, 64, fid, codec) }
	}
	opens("block gcm", text, block(1, 0))
	opens("block gcm empty", nil, block(1, 0))
	opens("block chacha", text, block(2, 1))

	sealed, err := k.SealName(fid, "hello.txt")
	check("name short", sealed, err)
	sealed, err = k.SealName(fid, strings.Repeat("n", 255))
	check("name long", sealed, err)
	sealed, err = k.SealXattrName(fid, "user.comment")
	check("xattr", sealed, err)
	value := func(kind uint8) func([]byte) ([]byte, error) {
		return func(b []byte) ([]byte, error) { return k.OpenValue(fid, kind, b) }
	}
	opens("value short", []byte("short"), value(ValueXattr))
	opens("value symlink", text, value(ValueSymlink))
	opens("value long", bytes.Repeat(text, 4), value(ValueXattr))

	item := k.Item(ItemExtent, fid, []byte("row"))
	check("item", item[:], nil)
	sum := k.Item(ItemDentry, fid, []byte("one"))
	sum.Add(k.Item(ItemDentry, fid, []byte("two")))
	check("digest", sum[:], nil)
	check("inode", k.Authenticate([]byte("fields"), Sums{Rows: Digest(vid), Xattrs: key}), nil)
	check("window", k.AuthenticateWindow([]byte("fields"), Digest(vid)), nil)
	check("dentry", k.DentryTag(fid, []byte("row")), nil)
	mac := k.CommitMAC(header, 123456, key)
	check("commit", mac[:], nil)
}

// hexBytes is a field of Wycheproof's files.
type hexBytes []byte

func (h *hexBytes) UnmarshalText(b []byte) (err error) {
	*h, err = hex.DecodeString(string(b))
	return err
}

type wycheproofTest struct {
	TcID                           int
	Key, IV, AAD, Msg, CT, Tag     hexBytes
	IKM, Salt, Info, OKM           hexBytes
	Size, IVSize, KeySize, TagSize int // of the group, but for Size
	Result                         string
}

// wycheproofTests calls f for each test of a file, with the sizes of its group filled in, and wants
// at least min of them to be used.
func wycheproofTests(t *testing.T, file string, min int, f func(v *wycheproofTest) (used, ok bool)) {
	t.Helper()
	b, err := fs.ReadFile(wycheproof.TestVectors, file)
	if err != nil {
		t.Fatal(err)
	}
	var all struct {
		TestGroups []struct {
			IVSize, KeySize, TagSize int
			Tests                    []*wycheproofTest
		}
	}
	if err := json.Unmarshal(b, &all); err != nil {
		t.Fatal(err)
	}
	n := 0
	for _, g := range all.TestGroups {
		for _, v := range g.Tests {
			v.IVSize, v.KeySize, v.TagSize = g.IVSize, g.KeySize, g.TagSize
			used, ok := f(v)
			if used {
				n++
			}
			if used && ok != (v.Result != "invalid") {
				t.Errorf("%s: test %d is %s, we say %v", file, v.TcID, v.Result, ok)
			}
		}
	}
	if n < min {
		t.Errorf("%s: %d tests used, want at least %d", file, n, min)
	}
}

func TestWycheproofSIV(t *testing.T) {
	wycheproofTests(t, "aes_siv_cmac_test.json", 100, func(v *wycheproofTest) (used, ok bool) {
		if v.KeySize != 512 {
			return false, false
		}
		k, s := newSIV(v.Key), &scratch{}
		sealed := append(make([]byte, 16), v.Msg...)
		k.seal(s, v.AAD, sealed)
		b := bytes.Clone(v.CT)
		return true, k.open(s, v.AAD, b) && bytes.Equal(b[16:], v.Msg) && bytes.Equal(sealed, v.CT)
	})
}

func TestWycheproofAEAD(t *testing.T) {
	for _, c := range []struct {
		file string
		min  int
		make func(key []byte) (cipher.AEAD, error)
	}{
		{"aes_gcm_test.json", 60, func(key []byte) (cipher.AEAD, error) { return cipher.NewGCM(newAES(key)) }},
		{"chacha20_poly1305_test.json", 200, chacha20poly1305.New},
	} {
		wycheproofTests(t, c.file, c.min, func(v *wycheproofTest) (used, ok bool) {
			if v.KeySize != 256 || v.IVSize != 96 {
				return false, false
			}
			a, err := c.make(v.Key)
			if err != nil {
				t.Fatal(err)
			}
			got, err := a.Open(nil, v.IV, append(bytes.Clone(v.CT), v.Tag...), v.AAD)
			sealed := a.Seal(nil, v.IV, v.Msg, v.AAD)
			return true, err == nil && bytes.Equal(got, v.Msg) &&
				bytes.Equal(sealed, append(bytes.Clone(v.CT), v.Tag...))
		})
	}
}

func TestWycheproofHKDF(t *testing.T) {
	wycheproofTests(t, "hkdf_sha256_test.json", 80, func(v *wycheproofTest) (used, ok bool) {
		got, err := hkdf.Key(sha256.New, v.IKM, v.Salt, string(v.Info), v.Size)
		return true, err == nil && bytes.Equal(got, v.OKM)
	})
}
