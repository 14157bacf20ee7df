package offsite

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"hash/crc32"
	"io"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
)

// forgeCopy stores any bytes under the name that they need.
func (w *world) forgeCopy(c Copy, file []byte) Copy {
	sum := sha256.Sum256(file)
	c.Name = c.nameFor(sum[:])
	w.bucket.store(c.Name, file, time.Time{})
	return c
}

func TestOpenCopyRefuses(t *testing.T) {
	w := newWorld(t)
	c := w.run().Copy
	if _, err := OpenCopy(t.Context(), w.bucket, c, newWorld(t).owner); lcfs.KindOf(err) != lcfs.Unauthenticated {
		t.Errorf("another volume's key: %v", err)
	}
	rest := w.bucket.files[c.Name].data[headSize:]
	newer := c.encodeHead()[:headSize-4]
	newer[len(copyMagic)]++
	newer = be.AppendUint32(newer, crc32.ChecksumIEEE(newer))
	if err := w.restore(w.forgeCopy(c, slices.Concat(newer, rest))); lcfs.KindOf(err) != lcfs.VersionMismatch {
		t.Errorf("a newer format: %v", err)
	}
	c.Number, c.Time = 9, c.Time.Add(time.Hour)
	if err := w.restore(w.forgeCopy(c, slices.Concat(c.encodeHead(), rest))); !isDamage(err) {
		t.Errorf("an old copy under a new date: %v", err)
	}
}

func TestTableStaysOffTheHeap(t *testing.T) {
	const n = 200_000
	measureHeap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // empties the pools of earlier tests
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	ref := func(i int) Ref { return Ref{sha256.Sum256(fmt.Append(nil, i)), 1} }
	var objects table
	defer objects.reset()
	before := measureHeap()
	for i := range n {
		objects.add(ref(i), 0)
	}
	if err := objects.sort(); err != nil || !objects.has(ref(n-1)) || objects.has(ref(n)) {
		t.Fatalf("wrong lookups: %v", err)
	}
	if grown := measureHeap() - before; grown > 1<<20 {
		t.Errorf("%d entries take %d bytes of the heap", n, grown)
	}
}

func FuzzMarker(f *testing.F) {
	w := newWorld(f)
	w.run()
	text := string(w.bucket.files[markerName].data)
	edited := "\ufeff" + strings.ToUpper(strings.ReplaceAll(text, "\n", " \r\n"))
	if m, err := parseMarker(edited); m != (marker{w.config.Claim.Owner, m.run, w.config.Claim.Keep}) {
		f.Errorf("after an editor: %v, %v", m, err)
	}
	f.Add(text)
	f.Fuzz(func(t *testing.T, text string) {
		if m, err := parseMarker(text); err == nil {
			_ = m.write(t.Context(), w.bucket)
			if again, err := readMarker(t.Context(), w.bucket, ""); again != m {
				t.Errorf("%v becomes %v: %v", m, again, err)
			}
		}
	})
}

func FuzzNames(f *testing.F) {
	for _, length := range []uint32{1, lcfs.LeafSize, lcfs.LeafSize + 1, lcfs.MaxChunkSize} {
		r := Ref{lcfs.Hash{1}, length}
		if got, ok := refOfFile(File{Name: r.name(), Size: r.size()}); got != r || !ok {
			f.Errorf("%v is listed as %v", r, got)
		}
		f.Add(r.name(), r.size())
	}
	f.Add(new(Copy).nameFor(make([]byte, 32)), int64(0))
	f.Fuzz(func(t *testing.T, name string, size int64) {
		copyOfFile(File{Name: name})
		if r, ok := refOfFile(File{Name: name, Size: size}); ok && r.Length != 0 && r.size() != size {
			t.Errorf("%d bytes give %v", size, r)
		}
	})
}

// FuzzCopy seals its input and gives it right checksums, as a member of the volume could.
func FuzzCopy(f *testing.F) {
	w := newWorld(f)
	c := w.run().Copy
	file, split := w.bucket.files[c.Name].data, headSize+c.Objects*entrySize
	in, err := keys.DecryptBackup(w.owner, bytes.NewReader(file[split:]))
	w.must(err)
	sealed, err := io.ReadAll(in)
	w.must(err)
	ownKeys, records := sealed[:len(sealed)-3*recordSize], sealed[len(sealed)-3*recordSize:len(sealed)-recordSize]
	f.Add(c.Objects, file[headSize:split], []byte{}, records, []byte("\x28\xb5\x2f\xfd\x20\x01\x09\x00\x00x"))
	f.Add(uint64(0), []byte{}, ownKeys, []byte{}, []byte{})
	f.Fuzz(func(t *testing.T, objects uint64, list, start, records, compressed []byte) {
		w.t, c.Objects = t, objects
		if len(start) == 0 { // each process of the fuzzer has another keyring
			start = ownKeys
		}
		content := new(segment).newCipher().Seal(nil, zeroNonce[:], compressed, nil)
		r, hashes := hashContent(content)
		w.bucket.store(r.name(), append(content, hashes...), time.Time{})
		defer w.bucket.remove(r.name())

		out := bytes.NewBuffer(append(c.encodeHead(), list...))
		sum := sha256.Sum256(out.Bytes())
		encrypt, err := w.ring.EncryptBackup(out)
		w.must(err)
		encrypt.Write(slices.Concat(start, records, r.appendTo(nil), make([]byte, keySize+refSize), sum[:]))
		w.must(encrypt.Close())
		forged := w.forgeCopy(c, out.Bytes())
		defer w.bucket.remove(forged.Name)

		w.check(false)
		s, err := OpenCopy(t.Context(), w.bucket, forged, w.owner)
		if err == nil {
			defer s.Close()
			err = s.WriteRows(t.Context(), io.Discard, nil)
		}
		if err != nil && lcfs.KindOf(err) == lcfs.Other {
			t.Errorf("an error without a kind: %v", err)
		}
	})
}
