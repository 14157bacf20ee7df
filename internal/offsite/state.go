package offsite

import (
	"bytes"
	"cmp"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"io"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/sync/errgroup"

	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
)

// The sealed part of a copy is an age file. It has the masters' key, the keyring, and one record
// for each segment of the state. A last record has the zero Ref, and the hash of the plain part in
// place of a key.
const (
	labelSegments = "lcfs/v1/offsite-segments"
	keySize       = 32
	recordSize    = refSize + keySize
	maxSegment    = 4 << 20 // bytes, plain or sealed
	maxKeyring    = 1 << 20
)

// segment is a record of the sealed part.
type segment struct {
	Ref
	key [keySize]byte
}

// zeroNonce is safe, because a key follows from the only bytes that it seals.
var zeroNonce [12]byte

func (s *segment) newCipher() cipher.AEAD {
	block, _ := aes.NewCipher(s.key[:]) // both calls fail only for other sizes
	aead, _ := cipher.NewGCM(block)
	return aead
}

func deriveKey(from [keySize]byte, message []byte) [keySize]byte {
	mac := hmac.New(sha256.New, from[:])
	mac.Write(message)
	return [keySize]byte(mac.Sum(nil))
}

// stateWriter seals segments, and writes the sealed part. No key reaches a disk in the clear.
type stateWriter struct {
	secret  [keySize]byte
	encoder *zstd.Encoder
	buffer  []byte
	records io.WriteCloser // encrypts into sealed
	sealed  spool
}

func (w *stateWriter) begin(mastersKey [keySize]byte, keyring *keys.Keyring) (err error) {
	w.secret = deriveKey(mastersKey, []byte(labelSegments))
	w.encoder, err = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1))
	if err != nil {
		return err
	}
	if w.records, err = keyring.EncryptBackup(&w.sealed); err != nil {
		return cmp.Or(w.sealed.err, err)
	}
	_, err = w.records.Write(append(be.AppendUint32(mastersKey[:], uint32(len(keyring.Bytes()))), keyring.Bytes()...))
	return err
}

// addSegment seals the next rows. The object is valid until the next call.
func (w *stateWriter) addSegment(rows []byte) (r Ref, object []byte, err error) {
	compressed := w.encoder.EncodeAll(rows, w.buffer[:0])
	s := segment{key: deriveKey(w.secret, compressed)}
	content := s.newCipher().Seal(compressed[:0], zeroNonce[:], compressed, nil)
	if max(len(rows), len(content)) > maxSegment {
		return r, nil, lcfs.Errorf("write offsite copy", lcfs.Limit, "the master has sent a segment of %d bytes", len(rows))
	}
	r, hashes := hashContent(content)
	w.buffer = append(content, hashes...)
	_, err = w.records.Write(append(r.appendTo(nil), s.key[:]...))
	return r, w.buffer, err
}

// finish writes the sealed part to out.
func (w *stateWriter) finish(out io.Writer, plainSum []byte) error {
	_, err := w.records.Write(append(Ref{}.appendTo(nil), plainSum...))
	if err = cmp.Or(err, w.records.Close(), w.sealed.finish()); err == nil {
		_, err = io.Copy(out, io.NewSectionReader(w.sealed.file, 0, w.sealed.size))
	}
	return err
}

// State is the opened state of a copy.
type State struct {
	Copy       Copy // as its writer made it; ListCopies cannot verify that
	MastersKey [keySize]byte
	Keyring    *keys.Keyring

	from  Destination
	file  *copyFile
	owner *keys.Identity
	bytes uint64 // of the segments
}

// OpenCopy opens a copy with the key of the volume's creator. The caller must close the result.
// Kinds: those of keys.DecryptBackup and of the destination; Corrupt, VersionMismatch.
func OpenCopy(ctx context.Context, d Destination, c Copy, owner *keys.Identity) (*State, error) {
	f, err := loadCopy(ctx, d, c)
	if err != nil {
		return nil, err
	}
	s := &State{Copy: f.Copy, from: d, file: f, owner: owner}
	if err := s.verify(); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// Close frees the temporary file.
func (s *State) Close() { s.file.reset() }

// verify reads the keys, and checks that the two parts of the file belong together.
func (s *State) verify() error {
	mastersKey, keyring, records, err := s.decrypt()
	if err != nil {
		return err
	}
	s.MastersKey = mastersKey
	if s.Keyring, err = keys.ParseKeyring(keyring); err != nil {
		return err
	}
	sum := sha256.New()
	if _, err := io.Copy(sum, io.NewSectionReader(s.file.file, 0, s.file.plainSize())); err != nil {
		return s.file.noteError(err)
	}
	last, err := s.readRecord(records)
	for ; err == nil && last.Length > 0; last, err = s.readRecord(records) {
		s.bytes += uint64(last.Length)
	}
	if err != nil || !bytes.Equal(last.key[:], sum.Sum(nil)) || s.Keyring.Verify(s.Copy.Volume, 0, 0) != nil {
		return damageError(s.Copy.Name)
	}
	return nil
}

// decrypt reads the sealed part up to its records.
func (s *State) decrypt() (mastersKey [keySize]byte, keyring []byte, records io.Reader, err error) {
	records, err = keys.DecryptBackup(s.owner, io.NewSectionReader(s.file.file, s.file.plainSize(), s.file.size))
	if err != nil && !isDamage(err) {
		return mastersKey, nil, nil, err
	}
	var head [keySize + 4]byte
	if err == nil {
		_, err = io.ReadFull(records, head[:])
	}
	if n := be.Uint32(head[keySize:]); err == nil && n <= maxKeyring {
		keyring = make([]byte, n)
		if _, err := io.ReadFull(records, keyring); err == nil {
			return [keySize]byte(head[:]), keyring, records, nil
		}
	}
	return mastersKey, nil, nil, damageError(s.Copy.Name)
}

func (s *State) readRecord(records io.Reader) (segment, error) {
	var b [recordSize]byte
	if _, err := io.ReadFull(records, b[:]); err != nil || parseRef(b[:]).Length > maxSegment {
		return segment{}, damageError(s.Copy.Name)
	}
	return segment{parseRef(b[:]), [keySize]byte(b[refSize:])}, nil
}

// WriteRows writes the rows of all segments to w, in order. Kinds: as for ReadObject.
func (s *State) WriteRows(ctx context.Context, w io.Writer, p *Progress) error {
	_, _, records, err := s.decrypt()
	if err != nil {
		return err
	}
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderMaxMemory(maxSegment))
	if err != nil {
		return err
	}
	defer decoder.Close()
	p.beginStep("reading the metadata", s.bytes)
	group, inner := errgroup.WithContext(ctx)
	group.SetLimit(requestsAtOnce)
	turn := make(chan struct{}) // closed once all segments so far are written
	close(turn)
	for inner.Err() == nil {
		next, err := s.readRecord(records)
		if err != nil || next.Length == 0 {
			return cmp.Or(group.Wait(), err)
		}
		mine, following := turn, make(chan struct{})
		turn = following
		group.Go(func() error {
			rows, err := s.openSegment(inner, next, decoder)
			if err != nil {
				return err
			}
			select {
			case <-mine:
			case <-inner.Done():
				return inner.Err()
			}
			if _, err = w.Write(rows); err == nil {
				p.addBytes(next.Length)
				close(following)
			}
			return err
		})
	}
	return cmp.Or(group.Wait(), ctx.Err())
}

func (s *State) openSegment(ctx context.Context, seg segment, decoder *zstd.Decoder) ([]byte, error) {
	b, err := readObject(ctx, s.from, withSpare(seg.name()), seg.Ref, nil)
	if err != nil {
		return nil, err
	}
	if b, err = seg.newCipher().Open(b[:0], zeroNonce[:], b, nil); err == nil {
		b, err = decoder.DecodeAll(b, nil)
	}
	if err != nil {
		return nil, damageError(seg.name())
	}
	return b, nil
}
