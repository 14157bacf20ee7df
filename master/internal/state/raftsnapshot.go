package state

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
	"os"
	"path/filepath"

	"github.com/klauspost/compress/zstd"
	"lukechampine.com/blake3"

	"lcfs/master/internal/consensus"
	"lcfs/master/internal/state/boltstore"
	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
)

// A raft snapshot of the state is snapshotMagic, a version byte, and a zstd stream of all rows in
// order. Each row is the key's length u16, the value's length u32, the key and the value. A zero
// u16 ends the rows. The BLAKE3-256 of the uncompressed stream up to here follows.
const (
	snapshotMagic   = "LCFSSNAP"
	snapshotVersion = 1
)

type stateSnapshot struct {
	gens []*generation
	base boltstore.View
}

// Snapshot captures the current state without copying it: it freezes the overlay and opens a view
// of the store.
func (m *Machine) Snapshot() (consensus.Snapshot, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	base, err := m.store.Read()
	if err != nil {
		return nil, lcfs.E("snapshot", lcfs.IO, err)
	}
	return &stateSnapshot{m.freezeGeneration(), base}, nil
}

func (s *stateSnapshot) Release() { s.base.Release() }

// scanRows calls f for each row in order, until f returns false. After an error, the caller must
// not complete its copy, which would give a damaged row a new, valid checksum. The master then
// stops within a second.
func (s *stateSnapshot) scanRows(f func(key, val []byte) bool) error {
	err := boltstore.CatchDamage(func() {
		scanOverlayAndStore(s.gens, s.base, nil, nil, func(key, val []byte, _ bool) bool { return f(key, val) })
	})
	if err != nil {
		return describeDamage()
	}
	return nil
}

func (s *stateSnapshot) Stream(w io.Writer) error {
	if err := s.write(w); err != nil {
		return lcfs.E("write snapshot", lcfs.Other, err)
	}
	return nil
}

func (s *stateSnapshot) write(w io.Writer) error {
	if _, err := w.Write(append([]byte(snapshotMagic), snapshotVersion)); err != nil {
		return err
	}
	z, err := zstd.NewWriter(w, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1))
	if err != nil {
		return err
	}
	sum := blake3.New(32, nil)
	out := bufio.NewWriterSize(io.MultiWriter(z, sum), 256<<10)
	var head [6]byte
	err = s.scanRows(func(key, val []byte) bool {
		binary.BigEndian.PutUint16(head[:], uint16(len(key)))
		binary.BigEndian.PutUint32(head[2:], uint32(len(val)))
		out.Write(head[:]) // Flush returns the error
		out.Write(key)
		_, err := out.Write(val)
		return err == nil
	})
	if err != nil {
		return err
	}
	out.Write([]byte{0, 0})
	if err := out.Flush(); err != nil {
		return err
	}
	if _, err := z.Write(sum.Sum(nil)); err != nil {
		return err
	}
	return z.Close()
}

// Restore replaces the state with the content of a raft snapshot. It builds the new file beside the
// old one, so the old state stays valid until the new one is complete.
func (m *Machine) Restore(r io.Reader) error {
	path := filepath.Join(m.cfg.Dir, fileName)
	if err := os.Remove(path + newSuffix); err != nil && !os.IsNotExist(err) {
		return lcfs.E("restore state", lcfs.Other, err)
	}
	b, err := fillStore(path+newSuffix, r)
	if err != nil {
		return lcfs.E("restore state", lcfs.Other, err)
	}
	m.writing.Lock()
	defer m.writing.Unlock()
	return m.swapInRestoredStore(b)
}

// swapInRestoredStore replaces the store and the overlay with the new file, which b has finished.
// The caller holds writing.
func (m *Machine) swapInRestoredStore(b *boltstore.Builder) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	old := m.store
	err := m.cfg.Fault.At("state.restore")
	var s store
	if err == nil {
		s, err = replaceStoreFile(filepath.Join(m.cfg.Dir, fileName), b)
	}
	if err == nil {
		err = m.useStore(s)
	}
	if err != nil {
		return lcfs.E("restore state", lcfs.Other, err)
	}
	m.running.Go(func() { // a raft snapshot may still be reading the old store
		if err := old.Close(); err != nil {
			m.cfg.Log.Warn("close the replaced state", "err", err)
		}
	})
	return nil
}

// replaceStoreFile renames the new file over the old one, syncs the directory, and opens the file.
func replaceStoreFile(path string, b *boltstore.Builder) (store, error) {
	if err := os.Rename(path+newSuffix, path); err != nil {
		return nil, err
	}
	if err := disk.SyncDir(filepath.Dir(path)); err != nil {
		return nil, err
	}
	return b.OpenStore(path)
}

// fillStore builds a synced store from a raft snapshot.
func fillStore(path string, r io.Reader) (*boltstore.Builder, error) {
	rows, err := openSnapshot(r)
	if err != nil {
		return nil, err
	}
	defer rows.z.Close()
	b, err := boltstore.NewBuilder(path)
	if err != nil {
		return nil, err
	}
	for {
		key, val, err := rows.nextRow()
		if err == nil && key == nil {
			return b, b.Finish()
		}
		if err == nil {
			err = b.Put(key, val)
		}
		if err != nil {
			b.Abandon()
			return nil, err
		}
	}
}

// snapshotReader parses and verifies the output of stateSnapshot.write.
type snapshotReader struct {
	z    *zstd.Decoder
	in   *bufio.Reader
	sum  *blake3.Hasher
	last []byte // key
}

func openSnapshot(r io.Reader) (*snapshotReader, error) {
	const op = "read snapshot"
	var head [len(snapshotMagic) + 1]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, lcfs.E(op, lcfs.Corrupt, err)
	}
	if string(head[:len(snapshotMagic)]) != snapshotMagic {
		return nil, lcfs.Errorf(op, lcfs.Corrupt, "this is no snapshot")
	}
	if v := head[len(snapshotMagic)]; v != snapshotVersion {
		return nil, lcfs.Errorf(op, lcfs.VersionMismatch, "snapshot has format %d, this lcfs knows %d", v,
			snapshotVersion)
	}
	z, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(64<<20))
	if err != nil {
		return nil, lcfs.E(op, lcfs.Corrupt, err)
	}
	return &snapshotReader{z: z, in: bufio.NewReaderSize(z, 256<<10), sum: blake3.New(32, nil)}, nil
}

// nextRow returns the next row in fresh memory. A nil key means that the stream has ended and its
// checksum is right.
func (s *snapshotReader) nextRow() (key, val []byte, err error) {
	const op = "read snapshot"
	n, err := s.read(2)
	if err != nil {
		return nil, nil, err
	}
	if klen := int(be.Uint16(n)); klen > 0 {
		if n, err = s.read(4); err != nil {
			return nil, nil, err
		}
		vlen := be.Uint32(n)
		if vlen == 0 || vlen > boltstore.MaxValue {
			return nil, nil, lcfs.Errorf(op, lcfs.Corrupt, "a row of %d bytes", vlen)
		}
		row, err := s.read(klen + int(vlen))
		if err != nil {
			return nil, nil, err
		}
		if key, val = row[:klen:klen], row[klen:]; bytes.Compare(key, s.last) <= 0 {
			return nil, nil, lcfs.Errorf(op, lcfs.Corrupt, "rows are out of order")
		}
		s.last = key
		return key, val, nil
	}
	want := s.sum.Sum(nil)
	got, err := s.read(len(want))
	if err != nil {
		return nil, nil, err
	}
	if !bytes.Equal(got, want) {
		return nil, nil, lcfs.Errorf(op, lcfs.Corrupt, "checksum does not fit")
	}
	return nil, nil, nil
}

func (s *snapshotReader) read(n int) ([]byte, error) {
	p := make([]byte, n)
	if _, err := io.ReadFull(s.in, p); err != nil {
		return nil, lcfs.E("read snapshot", lcfs.Corrupt, err)
	}
	s.sum.Write(p)
	return p, nil
}
