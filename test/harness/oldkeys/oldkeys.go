package oldkeys

import (
	"bytes"
	"crypto/ed25519"
	"encoding/hex"
	"slices"

	"lcfs/pkg/keys"
)

// The mark that closes a first keyring is a length of two bytes and the byte 1; see
// docs/internals/FORMATS.md.
const markAt, markEnd = 208, 211

// Format is keys.Format with the default parameters, without the mark that closes the keyring.
func Format(id *keys.Identity) (*keys.Keyring, error) {
	k, err := keys.Format(id, keys.DefaultParams())
	if err != nil {
		return nil, err
	}
	_, root, _ := bytes.Cut(keys.EncodeIdentity(id), []byte("\nroot "))
	seed, err := hex.DecodeString(string(bytes.TrimSpace(root)))
	if err != nil {
		return nil, err
	}
	b := k.Bytes()
	body := slices.Concat(b[:markAt], []byte{0, 0}, b[markEnd:len(b)-ed25519.SignatureSize])
	signature := ed25519.Sign(ed25519.NewKeyFromSeed(seed), append([]byte("lcfs/v1/keyring"), body...))
	return keys.ParseKeyring(append(body, signature...))
}
