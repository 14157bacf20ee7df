package unsent

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"slices"

	"lcfs/pkg/fields"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/seal"
)

const (
	magic  = "lcfs unsent\n"
	format = 1

	headerSize = len(magic) + 4 + len(lcfs.VolumeID{}) + 4 + len(lcfs.FID{})
	pieceSize  = 1 << 20 // most bytes of content in a piece
	pieceHead  = 4 + 1   // the piece's number and the end mark, under the seal

	reading = "read unsent changes"
)

var (
	be = binary.BigEndian

	errDamaged = lcfs.Errorf(reading, lcfs.Corrupt, "the file is damaged").
			WithRemedy("put a copy of it back, or remove it")
)

// pieceWriter seals a stream of bytes into the pieces of a file. It keeps its first error.
type pieceWriter struct {
	ctx    context.Context
	to     io.Writer
	keys   *seal.Keys
	id     lcfs.FID
	number uint32
	piece  []byte // the head, and the content so far
	err    error
}

// beginFile writes the header of a file, and returns the writer of its content.
func (d *Dir) beginFile(ctx context.Context, to io.Writer, id lcfs.FID) *pieceWriter {
	epoch := d.Keys.Write(0)
	w := &pieceWriter{ctx: ctx, to: to, id: id, piece: make([]byte, pieceHead)}
	if w.keys, w.err = d.Keys.Keys(0, epoch); w.err == nil {
		header := append(be.AppendUint32([]byte(magic), format), d.Volume[:]...)
		_, w.err = to.Write(append(be.AppendUint32(header, epoch), id[:]...))
	}
	return w
}

func (w *pieceWriter) write(p []byte) {
	for len(p) > 0 && w.err == nil {
		if len(w.piece) == pieceHead+pieceSize {
			w.writePiece(0)
		}
		n := min(len(p), pieceHead+pieceSize-len(w.piece))
		w.piece, p = append(w.piece, p[:n]...), p[n:]
	}
}

func (w *pieceWriter) writePiece(endMark byte) {
	if w.err == nil {
		w.err = w.ctx.Err()
	}
	if w.err == nil {
		be.PutUint32(w.piece, w.number)
		w.piece[4] = endMark
		sealed := w.keys.SealValue(w.id, seal.ValueUnsent, w.piece)
		_, w.err = w.to.Write(append(be.AppendUint32(nil, uint32(len(sealed))), sealed...))
	}
	w.number, w.piece = w.number+1, w.piece[:pieceHead]
}

// finish writes the last piece.
func (w *pieceWriter) finish() error {
	w.writePiece(1)
	return w.err
}

// readFull fills p. A file that ends before is damaged.
func readFull(from io.Reader, p []byte) error {
	_, err := io.ReadFull(from, p)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errDamaged
	}
	return err
}

// readHeader checks the header of a file, and returns the keys and the owner of its pieces.
func (d *Dir) readHeader(from io.Reader) (keys *seal.Keys, id lcfs.FID, err error) {
	header := make([]byte, headerSize)
	if err := readFull(from, header); err != nil {
		return nil, id, err
	}
	r := fields.Read(header)
	if string(r.Take(len(magic))) != magic {
		return nil, id, errDamaged
	}
	if has := r.U32(); has != format {
		return nil, id, lcfs.Errorf(reading, lcfs.VersionMismatch, "the file has format %d", has).
			WithRemedy("mount with the release of lcfs that wrote it, or a later one")
	}
	if !bytes.Equal(r.Take(len(d.Volume)), d.Volume[:]) {
		return nil, id, lcfs.Errorf(reading, lcfs.Invalid, "the file belongs to another volume").
			WithRemedy("move it to that volume's directory of unsent changes")
	}
	if keys, err = d.Keys.Keys(0, r.U32()); err != nil {
		return nil, id, lcfs.Errorf(reading, lcfs.Unauthenticated, "the volume's keyring lacks the file's key").
			WithRemedy("mount again when the masters have the latest keyring")
	}
	r.Fixed(id[:])
	return keys, id, nil
}

// readContent verifies a whole file, and returns its content.
func (d *Dir) readContent(from io.Reader) ([]byte, error) {
	keys, id, err := d.readHeader(from)
	if err != nil {
		return nil, err
	}
	var pieces [][]byte
	for ended := false; !ended; {
		var length [4]byte
		if err := readFull(from, length[:]); err != nil {
			return nil, err
		}
		if be.Uint32(length[:]) > seal.ValueOverhead+pieceHead+pieceSize {
			return nil, errDamaged
		}
		sealed := make([]byte, be.Uint32(length[:]))
		if err := readFull(from, sealed); err != nil {
			return nil, err
		}
		piece, err := keys.OpenValue(id, seal.ValueUnsent, sealed)
		if err != nil || len(piece) < pieceHead || be.Uint32(piece) != uint32(len(pieces)) {
			return nil, errDamaged
		}
		pieces, ended = append(pieces, piece[pieceHead:]), piece[4] != 0
	}
	return slices.Concat(pieces...), nil
}
