package seal

import (
	"crypto/cipher"
	"crypto/subtle"
	"encoding/binary"
	"math/bits"
)

// siv is AES-SIV (RFC 5297) with 512-bit keys and one string of associated data. It works as tink's
// daead/subtle does, but keeps the key schedules and allocates nothing: every look-up seals a name,
// and tink needs 1.2 µs and 7 allocations for one. The tests compare it with tink and with
// Wycheproof's vectors.
type siv struct {
	cmac, ctr cipher.Block
	k1, k2    [16]byte // CMAC's subkeys
	start     [16]byte // dbl(CMAC(0^128)), with which S2V begins
}

func newSIV(key []byte) *siv {
	v := &siv{cmac: newAES(key[:32]), ctr: newAES(key[32:])}
	v.cmac.Encrypt(v.k1[:], v.k1[:])
	doubleBlock(&v.k1)
	v.k2 = v.k1
	doubleBlock(&v.k2)
	var s scratch
	v.start = *v.mac(&s, make([]byte, 16))
	doubleBlock(&v.start)
	return v
}

// doubleBlock multiplies by x in GF(2^128), in constant time.
func doubleBlock(b *[16]byte) {
	hi, lo := binary.BigEndian.Uint64(b[:8]), binary.BigEndian.Uint64(b[8:])
	binary.BigEndian.PutUint64(b[:8], hi<<1|lo>>63)
	binary.BigEndian.PutUint64(b[8:], lo<<1^(hi>>63*0x87))
}

// mac is AES-CMAC (RFC 4493). The result stands in s.x.
func (v *siv) mac(s *scratch, p []byte) *[16]byte {
	s.x = [16]byte{}
	for ; len(p) > 16; p = p[16:] {
		subtle.XORBytes(s.x[:], s.x[:], p[:16])
		v.cmac.Encrypt(s.x[:], s.x[:])
	}
	subtle.XORBytes(s.x[:], s.x[:], p)
	last := &v.k1
	if len(p) < 16 {
		s.x[len(p)] ^= 0x80
		last = &v.k2
	}
	subtle.XORBytes(s.x[:], s.x[:], last[:])
	v.cmac.Encrypt(s.x[:], s.x[:])
	return &s.x
}

// s2v is RFC 5297, section 2.4. It leaves plain as it was. The result stands in s.x.
func (v *siv) s2v(s *scratch, ad, plain []byte) *[16]byte {
	d := *v.mac(s, ad)
	subtle.XORBytes(d[:], d[:], v.start[:])
	if len(plain) >= 16 {
		end := plain[len(plain)-16:]
		subtle.XORBytes(end, end, d[:])
		out := v.mac(s, plain)
		subtle.XORBytes(end, end, d[:])
		return out
	}
	doubleBlock(&d)
	subtle.XORBytes(d[:], d[:], plain)
	d[len(plain)] ^= 0x80
	s.ks = d // d itself would escape to the heap
	return v.mac(s, s.ks[:])
}

// seal works in place: 16 unused bytes ‖ plaintext becomes SIV ‖ ciphertext. ad may lie in s.buf.
func (v *siv) seal(s *scratch, ad, b []byte) {
	copy(b, v.s2v(s, ad, b[16:])[:])
	v.crypt(s, b)
}

// open is the reverse of seal, in place too. If it reports false, b is spoilt and must not be used.
func (v *siv) open(s *scratch, ad, b []byte) bool {
	if len(b) < 16 {
		return false
	}
	v.crypt(s, b)
	return subtle.ConstantTimeCompare(v.s2v(s, ad, b[16:])[:], b[:16]) == 1
}

func (v *siv) crypt(s *scratch, b []byte) {
	s.x = [16]byte(b)
	s.x[8] &= 0x7f
	s.x[12] &= 0x7f
	xorCTR(v.ctr, s, b[16:])
}

// xorCTR is AES-CTR from the counter in s.x. Short inputs, the usual case, avoid the standard
// library's stream, which allocates.
func xorCTR(c cipher.Block, s *scratch, p []byte) {
	if len(p) > 512 {
		cipher.NewCTR(c, s.x[:]).XORKeyStream(p, p)
		return
	}
	hi, lo := binary.BigEndian.Uint64(s.x[:8]), binary.BigEndian.Uint64(s.x[8:])
	for len(p) > 0 {
		c.Encrypt(s.ks[:], s.x[:])
		p = p[subtle.XORBytes(p, p, s.ks[:]):]
		var carry uint64
		lo, carry = bits.Add64(lo, 1, 0)
		hi += carry
		binary.BigEndian.PutUint64(s.x[:8], hi)
		binary.BigEndian.PutUint64(s.x[8:], lo)
	}
}
