package keys

import (
	"bytes"
	"encoding/base64"
	"errors"
	"io"
	"regexp"
	"slices"
	"strings"

	"filippo.io/age"
	"filippo.io/age/armor"
	"golang.org/x/text/unicode/norm"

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
	return newRecoveryText(id, passphrase, workFactor)
}

func newRecoveryText(id *Identity, passphrase string, workFactor int) (string, error) {
	b, err := encryptIdentity(id, passphrase, workFactor)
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

// Restore opens a recovery copy, also after mail programs and editors have handled it: see
// decodeArmor. Kind Unauthenticated if the passphrase is wrong, Invalid if this is no recovery
// copy.
func Restore(text, passphrase string) (*Identity, error) {
	b, err := decodeArmor(text)
	if err != nil {
		return nil, lcfs.E("restore identity", lcfs.Invalid, err)
	}
	return decryptIdentity(b, passphrase)
}

var (
	// the words of the armor's first and last line, however the spaces between them have changed
	armorBegin = regexp.MustCompile(`BEGIN[^A-Za-z0-9]+AGE[^A-Za-z0-9]+ENCRYPTED[^A-Za-z0-9]+FILE`)
	armorEnd   = regexp.MustCompile(`END[^A-Za-z0-9]+AGE[^A-Za-z0-9]+ENCRYPTED[^A-Za-z0-9]+FILE`)
	// all but the digits of base64; the padding is not needed
	notBase64 = regexp.MustCompile(`[^A-Za-z0-9+/]+`)
)

// decodeArmor returns the first age file in text. Only the digits of base64 between the armor's
// first and last line count. So spaces, line ends, marks of quotation and text around the armor do
// no harm. age authenticates every byte of the result.
func decodeArmor(text string) ([]byte, error) {
	text = strings.ReplaceAll(text, "\x00", "") // UTF-16, as Windows programs write it
	begin := armorBegin.FindStringIndex(text)
	if begin == nil {
		return nil, errors.New("the text has no line " + armor.Header)
	}
	text = text[begin[1]:]
	end := armorEnd.FindStringIndex(text)
	if end == nil || end[0] > maxAgeFile {
		return nil, errors.New("the text lacks its last line, " + armor.Footer)
	}
	b, err := base64.RawStdEncoding.DecodeString(notBase64.ReplaceAllString(text[:end[0]], ""))
	if err != nil {
		return nil, errors.New("the copy has too few or too many letters")
	}
	return b, nil
}

// encryptIdentity puts an identity into an age file under a passphrase. Unicode has two ways to
// write a letter such as ü; the file gets the one that keyboards send.
func encryptIdentity(id *Identity, passphrase string, workFactor int) ([]byte, error) {
	if passphrase == "" {
		return nil, lcfs.Errorf("lock identity", lcfs.Invalid, "the passphrase is empty")
	}
	r, err := age.NewScryptRecipient(norm.NFC.String(passphrase))
	if err != nil {
		return nil, lcfs.E("lock identity", lcfs.Invalid, err)
	}
	r.SetWorkFactor(workFactor)
	return encryptAgeFile(r, []byte(id.text()))
}

// decryptIdentity tries both normal forms of the passphrase, as 0.4 has used the one that it got.
func decryptIdentity(file []byte, passphrase string) (id *Identity, err error) {
	forms := []string{norm.NFC.String(passphrase), passphrase, norm.NFD.String(passphrase)}
	for _, form := range slices.Compact(forms) {
		if id, err = decryptIdentityWith(file, form); !errors.As(err, new(*age.NoIdentityMatchError)) {
			break
		}
	}
	return id, err
}

func decryptIdentityWith(file []byte, passphrase string) (*Identity, error) {
	s, err := age.NewScryptIdentity(passphrase)
	if err != nil {
		return nil, lcfs.E("unlock identity", lcfs.Unauthenticated, err)
	}
	s.SetMaxWorkFactor(maxWorkFactor)
	text, err := decryptAgeFile(s, file)
	if err != nil {
		return nil, err
	}
	return parseIdentity(string(text))
}

func encryptAgeFile(r age.Recipient, plain []byte) ([]byte, error) {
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

// decryptAgeFile opens an age file; the plaintext is always shorter than the file. Kind
// Unauthenticated if the file is not for id, or is damaged.
func decryptAgeFile(id age.Identity, file []byte) ([]byte, error) {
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
