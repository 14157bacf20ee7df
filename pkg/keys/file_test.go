package keys

import (
	"bytes"
	"encoding/base64"
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age/armor"

	"lcfs/pkg/lcfs"
)

func newProtectedCreator(t *testing.T) (*Identity, *File) {
	t.Helper()
	id, _ := NewIdentity()
	_, err1 := Format(id, DefaultParams())
	f, err2 := newFile(id, "words", 10)
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	return id, f
}

func TestProtectedFile(t *testing.T) {
	id, f := newProtectedCreator(t)
	if _, err := parseIdentity(f.text); err == nil || strings.Contains(f.text, id.slot.String()) {
		t.Errorf("the file needs no passphrase:\n%s", f.text)
	}
	public, _, _ := strings.Cut(f.text, armor.Header)
	locked, _ := decodeArmor(f.text)
	costly := base64.StdEncoding.EncodeToString(bytes.Replace(locked, []byte(" 10\n"), []byte(" 21\n"), 1))
	for name, c := range map[string]struct {
		text, passphrase string
		want             error
	}{
		"right":              {f.text, "words", nil},
		"CRLF":               {strings.ReplaceAll(f.text, "\n", "\r\n"), "words", nil},
		"wrong":              {f.text, "Words", lcfs.Unauthenticated},
		"none":               {f.text, "", lcfs.Unauthenticated},
		"cut off":            {f.text[:len(f.text)-50], "words", lcfs.Invalid},
		"other public parts": {strings.Replace(f.text, "root true", "root false", 1), "words", lcfs.Invalid},
		"2 GiB of work":      {public + armor.Header + costly + armor.Footer, "words", lcfs.Invalid},
	} {
		read, err := parseFile(c.text)
		if err != nil {
			t.Fatal(name, err)
		}
		if got, err := read.Open(c.passphrase); !errors.Is(err, c.want) || err == nil && got.text() != id.text() {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

func TestSaveKeepsPassphrase(t *testing.T) {
	id, f := newProtectedCreator(t)
	path, elsewhere := filepath.Join(t.TempDir(), "key"), filepath.Join(t.TempDir(), "key")
	opened, err := f.Open("words")
	if err := errors.Join(err, id.Save(path), f.Save(path), id.Save(path), opened.Save(elsewhere)); err != nil {
		t.Fatal(err)
	}
	other, _ := newProtectedCreator(t)
	if err := other.Save(path); !errors.Is(err, lcfs.Exist) {
		t.Errorf("another key: %v", err)
	}
	id.Volume = lcfs.VolumeID{}
	if err := id.Save(path); !errors.Is(err, ErrProtected) {
		t.Errorf("a changed key: %v", err)
	}
	for _, p := range []string{path, elsewhere} {
		if _, err := LoadIdentity(p); !errors.Is(err, ErrProtected) {
			t.Errorf("%s: %v", p, err)
		}
	}
}

// TestProtectedWhileFormatting saves the three versions of a creator's key, each with a passphrase.
func TestProtectedWhileFormatting(t *testing.T) {
	complete, _ := newProtectedCreator(t)
	unfinished := *complete
	unfinished.Volume = lcfs.VolumeID{}
	enrolled := unfinished
	enrolled.root = nil
	path := filepath.Join(t.TempDir(), "key")
	for i, step := range []struct {
		id        *Identity
		isRefused bool
	}{{&enrolled, false}, {&unfinished, false}, {&enrolled, true}, {complete, false}, {&unfinished, true}} {
		f, err := newFile(step.id, "words", 1)
		if err == nil {
			err = f.Save(path)
		}
		if (err != nil) != step.isRefused {
			t.Errorf("step %d: %v", i, err)
		}
	}
}
