package keys

import (
	"bytes"
	"io"
	"strings"

	"filippo.io/age"
	"filippo.io/age/armor"

	"lcfs/pkg/lcfs"
)

const (
	workFactor    = 18 // log2 of scrypt's N for new copies: about a second and 256 MiB
	maxWorkFactor = 20 // of copies that are read: a hostile one cannot ask for more than 1 GiB
	maxAgeFile    = 64 << 10
)

// Recovery returns a printable copy of id under a passphrase: an armored age file, which `age -d`
// opens, too. It takes about a second on purpose. Kind Invalid if the passphrase is empty.
func Recovery(id *Identity, passphrase string) (string, error) {
	return recovery(id, passphrase, workFactor)
}

func recovery(id *Identity, passphrase string, workFactor int) (string, error) {
	b, err := lock(id, passphrase, workFactor)
	if err != nil {
		return "", err
	}
	var out strings.Builder
	w := armor.NewWriter(&out)
	w.Write(b) // into memory
	if err := w.Close(); err != nil {
		return "", lcfs.E("make recovery copy", lcfs.Other, err)
	}
	return out.String(), nil
}

// Restore opens a recovery copy. Text around it is ignored. Kind Unauthenticated if the passphrase
// is wrong, Invalid if this is no recovery copy.
func Restore(text, passphrase string) (*Identity, error) {
	from, to := strings.Index(text, armor.Header), strings.Index(text, armor.Footer)
	if from < 0 || to < from || to > maxAgeFile {
		return nil, lcfs.Errorf("restore identity", lcfs.Invalid, "the text has no line %s", armor.Header)
	}
	b, err := io.ReadAll(armor.NewReader(strings.NewReader(text[from : to+len(armor.Footer)])))
	if err != nil {
		return nil, lcfs.E("restore identity", lcfs.Invalid, err)
	}
	return unlock(b, passphrase)
}

// lock puts an identity into an age file under a passphrase.
func lock(id *Identity, passphrase string, workFactor int) ([]byte, error) {
	if passphrase == "" {
		return nil, lcfs.Errorf("lock identity", lcfs.Invalid, "the passphrase is empty")
	}
	r, err := age.NewScryptRecipient(passphrase)
	if err != nil {
		return nil, lcfs.E("lock identity", lcfs.Invalid, err)
	}
	r.SetWorkFactor(workFactor)
	return encrypt(r, []byte(id.text()))
}

func unlock(file []byte, passphrase string) (*Identity, error) {
	s, err := age.NewScryptIdentity(passphrase)
	if err != nil {
		return nil, lcfs.E("unlock identity", lcfs.Unauthenticated, err)
	}
	s.SetMaxWorkFactor(maxWorkFactor)
	text, err := decrypt(s, file)
	if err != nil {
		return nil, err
	}
	return parseIdentity(string(text))
}

func encrypt(r age.Recipient, plain []byte) ([]byte, error) {
	var out bytes.Buffer
	w, err := age.Encrypt(&out, r)
	if err != nil {
		return nil, lcfs.E("encrypt for a slot", lcfs.Other, err)
	}
	w.Write(plain) // into memory
	if err := w.Close(); err != nil {
		return nil, lcfs.E("encrypt for a slot", lcfs.Other, err)
	}
	return out.Bytes(), nil
}

// decrypt opens an age file; the plaintext is always shorter than the file. Kind Unauthenticated if
// the file is not for id, or is damaged.
func decrypt(id age.Identity, file []byte) ([]byte, error) {
	r, err := age.Decrypt(bytes.NewReader(file), id)
	if err != nil {
		return nil, lcfs.E("decrypt", lcfs.Unauthenticated, err)
	}
	b, err := io.ReadAll(r)
	if err != nil {
		return nil, lcfs.E("decrypt", lcfs.Unauthenticated, err)
	}
	return b, nil
}
