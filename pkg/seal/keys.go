package seal

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"hash"
	"sync"

	"lcfs/pkg/lcfs"
)

// Keys are the purpose keys of one K[d,e]. Keys is safe for concurrent use.
type Keys struct {
	vid  lcfs.VolumeID
	d, e uint32

	data []byte       // HKDF: the keys of chunks
	name *siv         // names of dentries
	attr *siv         // names and values of extended attributes, symlink targets
	wrap *siv         // other keys
	sums cipher.Block // digests inside authenticators

	scratch sync.Pool // of *scratch
}

// scratch is the working memory of one call: prepared HMAC states, and buffers that would otherwise
// escape to the heap through interfaces.
type scratch struct {
	set, auth, commit hash.Hash
	buf               []byte // the message or associated data under construction
	sum               [32]byte
	x, ks             [16]byte
	nonce             [12]byte
}

// NewKeys derives the purpose keys under k, and does not keep k. An error can come only from the
// standard library's HKDF, which has no reason to fail.
func NewKeys(vid lcfs.VolumeID, d, e uint32, k *[32]byte) (*Keys, error) {
	bound := string(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(vid[:], d), e))
	var failed error
	derive := func(purpose string, size int) []byte {
		b, err := hkdf.Key(sha256.New, k[:], nil, labelKey+purpose+bound, size)
		if err != nil {
			failed = err
			return make([]byte, size)
		}
		return b
	}
	keys := &Keys{
		vid: vid, d: d, e: e,
		data: derive("data", 32),
		name: newSIV(derive("name", 64)),
		attr: newSIV(derive("attr", 64)),
		wrap: newSIV(derive("wrap", 64)),
		sums: newAES(derive("seal", 32)),
	}
	set, auth, commit := derive("set", 32), derive("auth", 32), derive("commit", 32)
	keys.scratch.New = func() any {
		return &scratch{set: hmac.New(sha256.New, set), auth: hmac.New(sha256.New, auth),
			commit: hmac.New(sha256.New, commit), buf: make([]byte, 0, 512)}
	}
	if failed != nil {
		return nil, lcfs.E("derive keys", lcfs.Other, failed)
	}
	return keys, nil
}

// Domain returns the key domain and epoch that these keys belong to.
func (k *Keys) Domain() (d, e uint32) { return k.d, k.e }

func (k *Keys) getScratch() *scratch  { return k.scratch.Get().(*scratch) }
func (k *Keys) putScratch(s *scratch) { k.scratch.Put(s) }

// mac computes h over label ‖ a ‖ b ‖ c. The result is in s.sum, and valid until the next call.
func (s *scratch) mac(h hash.Hash, label string, a, b, c []byte) *[32]byte {
	s.buf = append(append(append(append(s.buf[:0], label...), a...), b...), c...)
	h.Reset()
	h.Write(s.buf)
	h.Sum(s.sum[:0])
	return &s.sum
}

// newAES panics on a key of another size than 16, 24 or 32 bytes, which only this package could
// cause.
func newAES(key []byte) cipher.Block {
	b, err := aes.NewCipher(key)
	if err != nil {
		panic(err)
	}
	return b
}

// Commitment returns the value that a keyring publishes for K[d,e]. A holder of the key can check
// the key against it; the value reveals nothing about the key.
func Commitment(vid lcfs.VolumeID, d, e uint32, k *[32]byte) (out [32]byte) {
	h := hmac.New(sha256.New, k[:])
	h.Write([]byte(labelCommitment))
	h.Write(vid[:])
	h.Write(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(nil, d), e))
	h.Sum(out[:0])
	return out
}

// WrappedSize is the length of a key that Wrap has sealed.
const WrappedSize = 16 + 32

// Wrap seals the key K[d,e] under these keys.
func (k *Keys) Wrap(d, e uint32, key *[32]byte) []byte {
	s := k.getScratch()
	defer k.putScratch(s)
	out := append(make([]byte, 16, WrappedSize), key[:]...)
	k.wrap.seal(s, s.keyWrapAD(d, e), out)
	return out
}

// Unwrap opens a key from Wrap. Kind Corrupt if it was not sealed as K[d,e] under these keys.
func (k *Keys) Unwrap(d, e uint32, wrapped []byte) (*[32]byte, error) {
	s := k.getScratch()
	defer k.putScratch(s)
	out := append([]byte(nil), wrapped...)
	if len(out) != WrappedSize || !k.wrap.open(s, s.keyWrapAD(d, e), out) {
		return nil, lcfs.Errorf("unwrap key", lcfs.Corrupt, "the key of domain %d, epoch %d does not open", d, e)
	}
	return (*[32]byte)(out[16:]), nil
}

func (s *scratch) keyWrapAD(d, e uint32) []byte {
	s.buf = append(s.buf[:0], labelWrap...)
	s.buf = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(s.buf, d), e)
	return s.buf
}
