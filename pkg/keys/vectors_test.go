package keys

import (
	"bytes"
	"compress/zlib"
	"crypto/ecdh"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"strings"
	"testing"

	agetest "c2sp.org/CCTV/age"
	"filippo.io/age"
	"github.com/c2sp/wycheproof"

	"lcfs/pkg/lcfs"
)

func readGolden(t testing.TB) (*Identity, []byte) {
	t.Helper()
	text, err := os.ReadFile("testdata/identity.txt")
	if err != nil {
		t.Fatal(err)
	}
	id, err := parseIdentity(string(text))
	if err != nil {
		t.Fatal(err)
	}
	keyring, err := os.ReadFile("testdata/keyring.bin")
	if err != nil {
		t.Fatal(err)
	}
	return id, keyring
}

// TestGolden reads what testdata/keyring.py has written without this package, and writes it again.
func TestGolden(t *testing.T) {
	id, b := readGolden(t)
	k, err := ParseKeyring(b)
	if err != nil {
		t.Fatal(err)
	}
	if err := k.Verify(id.Volume, 2, 7); err != nil {
		t.Fatal(err)
	}
	if k.Generation() != 2 || k.Serial() != 7 || k.Params() != DefaultParams() || k.RootFID()[0] != 96 {
		t.Errorf("unexpected keyring %+v", k)
	}
	if s := k.Slots()[0]; s.Label != "golden" || s.Rights != RightRead|RightWrite || s.Recipient != id.Recipient() ||
		s.MemberKey() != id.MemberKey() {
		t.Errorf("unexpected slot %+v", s)
	}
	if _, err := k.Unlock(id); err != nil {
		t.Error(err)
	}
	if k.sign(id.root); !bytes.Equal(k.Bytes(), b) {
		t.Error("encoded again it differs")
	}
	if again, err := parseIdentity(id.text()); err != nil || again.text() != id.text() {
		t.Errorf("the identity changes when it is written again: %v", err)
	}
}

// ageVector is one file of CCTV's.
type ageVector struct {
	expect     string
	payload    string // SHA-256 in hex
	identities []age.Identity
	file       []byte
	// armored (our copies are armored by age itself) or for a recipient that slots cannot have
	skip bool
}

func parseAgeVector(t *testing.T, b []byte) (v ageVector) {
	t.Helper()
	compressed := false
	for {
		line, rest, ok := bytes.Cut(b, []byte("\n"))
		if b = rest; !ok || len(line) == 0 {
			break
		}
		key, value, _ := strings.Cut(string(line), ": ")
		switch key {
		case "expect":
			v.expect = value
		case "payload":
			v.payload = value
		case "identity":
			id, err := age.ParseX25519Identity(value)
			v.skip = v.skip || err != nil
			v.identities = append(v.identities, id)
		case "passphrase":
			id, err := age.NewScryptIdentity(value)
			if err != nil {
				t.Fatal(err)
			}
			id.SetMaxWorkFactor(maxWorkFactor)
			v.identities = append(v.identities, id)
		case "armored":
			v.skip = true
		case "compressed":
			compressed = true
		}
	}
	if v.file = b; compressed {
		r, err := zlib.NewReader(bytes.NewReader(b))
		if err != nil {
			t.Fatal(err)
		}
		if v.file, err = io.ReadAll(r); err != nil {
			t.Fatal(err)
		}
	}
	return v
}

// TestAgeVectors runs CCTV's vectors through decrypt.
func TestAgeVectors(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	files, err := fs.ReadDir(agetest.Vectors, ".")
	if err != nil {
		t.Fatal(err)
	}
	used := 0
	for _, f := range files {
		b, err := fs.ReadFile(agetest.Vectors, f.Name())
		if err != nil {
			t.Fatal(err)
		}
		v := parseAgeVector(t, b)
		if v.skip || len(v.identities) != 1 {
			continue
		}
		used++
		plain, err := decryptAgeFile(v.identities[0], v.file)
		if v.expect != "success" {
			wantKind(t, f.Name(), err, lcfs.Unauthenticated)
			continue
		}
		if sum := sha256.Sum256(plain); err != nil || hex.EncodeToString(sum[:]) != v.payload {
			t.Errorf("%s: %d bytes, %v", f.Name(), len(plain), err)
		}
	}
	if used < 60 {
		t.Errorf("only %d vectors used", used)
	}
}

// TestWycheproofX25519 checks the curve under age's recipients, through the standard library as age
// does.
func TestWycheproofX25519(t *testing.T) {
	b, err := fs.ReadFile(wycheproof.TestVectors, "x25519_test.json")
	if err != nil {
		t.Fatal(err)
	}
	var all struct {
		TestGroups []struct {
			Tests []struct {
				TcID                    int
				Public, Private, Shared string
				Result                  string
				Flags                   []string
			}
		}
	}
	if err := json.Unmarshal(b, &all); err != nil {
		t.Fatal(err)
	}
	for _, v := range all.TestGroups[0].Tests {
		public, err1 := hex.DecodeString(v.Public)
		private, err2 := hex.DecodeString(v.Private)
		if err := errors.Join(err1, err2); err != nil {
			t.Fatal(err)
		}
		key, err1 := ecdh.X25519().NewPrivateKey(private)
		peer, err2 := ecdh.X25519().NewPublicKey(public)
		if err := errors.Join(err1, err2); err != nil {
			t.Fatal(err)
		}
		shared, err := key.ECDH(peer)
		if strings.Trim(v.Shared, "0") == "" { // a point of low order: refused
			if err == nil {
				t.Errorf("test %d: a low order point is accepted", v.TcID)
			}
		} else if err != nil || hex.EncodeToString(shared) != v.Shared {
			t.Errorf("test %d: %x, %v", v.TcID, shared, err)
		}
	}
}

func FuzzParseKeyring(f *testing.F) {
	id, b := readGolden(f)
	f.Add(b)
	f.Add(b[:100])
	f.Fuzz(func(t *testing.T, b []byte) {
		k, err := ParseKeyring(b)
		if err != nil {
			return
		}
		if !bytes.Equal(k.encode(), b[:len(b)-signatureSize]) {
			t.Error("encoded again it differs")
		}
		if k.RootFID(); k.Verify(id.Volume, 0, 0) != nil {
			k.Unlock(id) // must not panic even so
		}
	})
}

func FuzzParseIdentity(f *testing.F) {
	id, _ := readGolden(f)
	f.Add(id.text())
	f.Add(identityHeader + "\nslot x\n")
	f.Fuzz(func(t *testing.T, text string) {
		id, err := parseIdentity(text)
		if err != nil {
			return
		}
		if again, err := parseIdentity(id.text()); err != nil || again.text() != id.text() {
			t.Errorf("it changes when it is written again: %v", err)
		}
	})
}

func FuzzParseKeySet(f *testing.F) {
	f.Add(keySet{{0, 1}: {7}, {2, 3}: {8}}.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := parseKeySet(b)
		if err != nil {
			return
		}
		again, err := parseKeySet(s.encode())
		if err != nil || len(again) != len(s) {
			t.Errorf("it changes when it is written again: %v", err)
		}
	})
}
