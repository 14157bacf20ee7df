package pki

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/subtle"
	"encoding/binary"

	"lcfs/pkg/lcfs"
)

// FrameMACSize is the length of the tag that ends each frame of a data connection.
const FrameMACSize = 16

// ChannelKeys derives the keys of a data connection's two directions from the ticket's secret and
// the random nonces of both ends.
func ChannelKeys(secret [32]byte, clientNonce, serverNonce [16]byte) (toServer, toClient [32]byte) {
	derive := func(label string) [32]byte {
		var buf [maxMessage]byte
		return hmacSHA256(&secret, append(append(append(buf[:0], label...), clientNonce[:]...), serverNonce[:]...))
	}
	return derive(labelToServer), derive(labelToClient)
}

// FrameMAC authenticates the frames of one direction of one connection. Not safe for concurrent
// use.
//
// The tag is that of AES-256-GCM with the counter as nonce, the header as plaintext and the payload
// as associated data; the ciphertext (of the header) is thrown away. So header and payload need not
// lie in one piece, nothing is copied, and the payload passes at the speed of GMAC.
type FrameMAC struct {
	gcm     cipher.AEAD
	nonce   [12]byte
	scratch []byte // ciphertext of the header, tag
}

// NewFrameMAC returns a FrameMAC for a key from ChannelKeys.
func NewFrameMAC(key [32]byte) (*FrameMAC, error) {
	block, err := aes.NewCipher(key[:])
	if err != nil {
		return nil, lcfs.E("frame key", lcfs.Other, err)
	}
	gcm, err := cipher.NewGCM(block)
	if err != nil {
		return nil, lcfs.E("frame key", lcfs.Other, err)
	}
	return &FrameMAC{gcm: gcm}, nil
}

// Sum appends the frame's tag (FrameMACSize bytes) to dst. counter is the frame's number in its
// direction, from 0; two different frames must never have the same one. payload may be nil where it
// is checked by other means.
func (f *FrameMAC) Sum(dst []byte, counter uint64, header, payload []byte) []byte {
	return append(dst, f.tag(counter, header, payload)...)
}

// Check reports whether tag is right, in constant time.
func (f *FrameMAC) Check(tag []byte, counter uint64, header, payload []byte) bool {
	return subtle.ConstantTimeCompare(tag, f.tag(counter, header, payload)) == 1
}

func (f *FrameMAC) tag(counter uint64, header, payload []byte) []byte {
	binary.BigEndian.PutUint64(f.nonce[4:], counter)
	f.scratch = f.gcm.Seal(f.scratch[:0], f.nonce[:], header, payload)
	return f.scratch[len(header):]
}
