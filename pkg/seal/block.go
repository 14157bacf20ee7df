package seal

import (
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"

	"golang.org/x/crypto/chacha20poly1305"

	"lcfs/pkg/lcfs"
)

// The cipher suites of blocks. Their numbers are on disk.
const (
	SuiteAES256GCM        uint8 = 1
	SuiteChaCha20Poly1305 uint8 = 2
)

// ValidSuite reports whether this version can seal and open blocks of a suite.
func ValidSuite(s uint8) bool { return s == SuiteAES256GCM || s == SuiteChaCha20Poly1305 }

const (
	headerMagic   = "LCFSCHNK"
	headerVersion = 1
)

// Header is the first lcfs.ChunkHeaderSize bytes of a chunk's file. The session that opens
// a chunk fixes it for good.
type Header struct {
	Chunk lcfs.ChunkID
	D, E  uint32 // key domain and epoch
	Suite uint8
	Salt  lcfs.Salt
	VID   [16]byte // the first half of the volume id
}

// Append appends the 64 bytes of the header to dst.
func (h Header) Append(dst []byte) []byte {
	dst = append(dst, headerMagic...)
	dst = append(dst, headerVersion, h.Suite, 0, 0, 0, 0, 0, 0)
	dst = binary.BigEndian.AppendUint64(dst, uint64(h.Chunk))
	dst = binary.BigEndian.AppendUint32(dst, h.D)
	dst = binary.BigEndian.AppendUint32(dst, h.E)
	dst = append(dst, h.Salt[:]...)
	return append(dst, h.VID[:]...)
}

// ParseHeader decodes a header from the front of b. Kind Corrupt or VersionMismatch. An unknown
// suite is no error here: servers store chunks without opening them.
func ParseHeader(b []byte) (Header, error) {
	const op = "read chunk header"
	if len(b) < lcfs.ChunkHeaderSize || string(b[:8]) != headerMagic {
		return Header{}, lcfs.Errorf(op, lcfs.Corrupt, "this is not a chunk")
	}
	if b[8] != headerVersion {
		return Header{}, lcfs.Errorf(op, lcfs.VersionMismatch, "chunk format %d, this lcfs knows %d", b[8],
			headerVersion)
	}
	if [6]byte(b[10:]) != [6]byte{} {
		return Header{}, lcfs.Errorf(op, lcfs.Corrupt, "reserved bytes are set")
	}
	return Header{
		Suite: b[9],
		Chunk: lcfs.ChunkID(binary.BigEndian.Uint64(b[16:])),
		D:     binary.BigEndian.Uint32(b[24:]),
		E:     binary.BigEndian.Uint32(b[28:]),
		Salt:  lcfs.Salt(b[32:]),
		VID:   [16]byte(b[48:]),
	}, nil
}

// Chunk seals and opens the blocks of one chunk. Chunk is safe for concurrent use. Making a Chunk
// costs a few µs, so reuse it.
type Chunk struct {
	keys *Keys
	id   lcfs.ChunkID
	aead cipher.AEAD
}

// Chunk derives the key of a chunk. blockSize is the volume's parameter. Kind Corrupt if the header
// is not of these keys' volume, domain and epoch; VersionMismatch if the suite is unknown.
func (k *Keys) Chunk(h Header, blockSize int) (*Chunk, error) {
	fail := func(kind lcfs.Kind, err error) (*Chunk, error) {
		return nil, &lcfs.Error{Op: "open", Kind: kind, Chunk: h.Chunk, Err: err}
	}
	if h.VID != [16]byte(k.vid[:]) || h.D != k.d || h.E != k.e {
		return fail(lcfs.Corrupt, errOtherKeys)
	}
	if !ValidSuite(h.Suite) {
		return fail(lcfs.VersionMismatch, errSuite)
	}
	info := binary.BigEndian.AppendUint64([]byte(labelChunk), uint64(h.Chunk))
	info = binary.BigEndian.AppendUint32(append(info, h.Suite), uint32(blockSize))
	key, err := hkdf.Key(sha256.New, k.data, h.Salt[:], string(info), 32)
	if err != nil {
		return fail(lcfs.Other, err)
	}
	c := &Chunk{keys: k, id: h.Chunk}
	if h.Suite == SuiteAES256GCM {
		c.aead, err = cipher.NewGCM(newAES(key))
	} else {
		c.aead, err = chacha20poly1305.New(key)
	}
	if err != nil {
		return fail(lcfs.Other, err)
	}
	return c, nil
}

// Seal appends the block for plain to dst: lcfs.BlockOverhead bytes more than plain. off is the
// block's offset in the chunk's file; no offset may be sealed twice. fid is the inode that the
// block is sealed for, and codec is the compression of plain (0: none). Seal allocates nothing if
// dst has room.
//
// To seal in place, put plain 8 bytes behind len(dst) in dst's array. Any other overlap panics.
func (c *Chunk) Seal(dst []byte, off uint32, fid lcfs.FID, codec uint8, plain []byte) []byte {
	s := c.keys.getScratch()
	defer c.keys.putScratch(s)
	// Read the random bytes now, not from a buffer: two clones of a running virtual machine would
	// use the same buffer.
	rand.Read(s.nonce[4:])
	binary.BigEndian.PutUint32(s.nonce[:], off)
	return c.aead.Seal(append(dst, s.nonce[4:]...), s.nonce[:], plain, s.blockAD(fid, codec, len(plain)))
}

// Open appends the plaintext of a block to dst. The arguments must match those of Seal; otherwise
// Open fails with Kind Corrupt. To open in place, pass block[8:8] as dst; a failure then destroys
// block.
func (c *Chunk) Open(dst, block []byte, off uint32, fid lcfs.FID, codec uint8) ([]byte, error) {
	if len(block) < lcfs.BlockOverhead {
		return nil, &lcfs.Error{Op: "open block", Kind: lcfs.Corrupt, Chunk: c.id, Err: errShort}
	}
	s := c.keys.getScratch()
	defer c.keys.putScratch(s)
	binary.BigEndian.PutUint32(s.nonce[:], off)
	copy(s.nonce[4:], block)
	out, err := c.aead.Open(dst, s.nonce[:], block[8:], s.blockAD(fid, codec, len(block)-lcfs.BlockOverhead))
	if err != nil {
		return nil, &lcfs.Error{Op: "open block", Kind: lcfs.Corrupt, Chunk: c.id, Err: err}
	}
	return out, nil
}

func (s *scratch) blockAD(fid lcfs.FID, codec uint8, length int) []byte {
	s.buf = append(append(append(s.buf[:0], labelBlock...), fid[:]...), codec)
	s.buf = binary.BigEndian.AppendUint32(s.buf, uint32(length))
	return s.buf
}
