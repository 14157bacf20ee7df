package logrecord

import (
	"bytes"
	"flag"
	"os"
	"reflect"
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/seal"
)

var update = flag.Bool("update", false, "write the golden file of a new format")

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newSealer(volume byte, epoch *uint32) *Sealer {
	vid := lcfs.VolumeID{volume}
	return &Sealer{Keys: Keys{VID: [16]byte(vid[:]), Suite: seal.SuiteAES256GCM, Epoch: func() uint32 { return *epoch },
		Find: func(d, e uint32) (*seal.Keys, error) { return seal.NewKeys(vid, d, e, &[32]byte{byte(e)}) }}}
}

var examples = []Entry{
	{File{Ino: 7, FID: lcfs.FID{1, 2}, Mtime: 1e18, Replicas: 1, Compress: true},
		[]Run{{0, []byte("first")}, {1 << 40, []byte("second")}}},
	{File{Ino: 8, FID: lcfs.FID{3}}, []Run{{4096, []byte("third")}}},
}

func encodeEntries(entries []Entry) (b []byte) {
	for _, e := range entries {
		var ranges []lcfs.Range
		for _, r := range e.Runs {
			ranges = append(ranges, lcfs.Range{Off: r.Off, Len: int64(len(r.Bytes))})
		}
		runs := e.Runs
		b, _ = AppendEntry(b, e.File, ranges, func(_ int64, dst []byte) bool {
			copy(dst, runs[0].Bytes)
			runs = runs[1:]
			return true
		})
	}
	return b
}

func TestGolden(t *testing.T) {
	const golden, number = "testdata/record-1", 70_000
	s := newSealer(1, new(uint32(2)))
	if *update {
		sealed, err := s.Seal(nil, number, encodeEntries(examples))
		must(t, err)
		must(t, os.WriteFile(golden, sealed, 0o644))
	}
	sealed, err := os.ReadFile(golden)
	must(t, err)
	if got, err := s.Open(number, sealed); !reflect.DeepEqual(got, examples) {
		t.Errorf("got %+v, %v", got, err)
	}
	for at := range sealed {
		sealed[at] ^= 1
		if _, err := s.Open(number, sealed); err == nil {
			t.Errorf("byte %d is not checked", at)
		}
		sealed[at] ^= 1
	}
	for _, other := range []uint64{number + 1, number + 1<<32} {
		if _, err := s.Open(other, sealed); lcfs.KindOf(err) != lcfs.Corrupt {
			t.Errorf("as record %d: %v", other, err)
		}
	}
	if _, err := newSealer(2, nil).Open(number, sealed); lcfs.KindOf(err) != lcfs.NotPermitted {
		t.Errorf("in another volume: %v", err)
	}
}

func TestSealerChangesItsKey(t *testing.T) {
	epoch := uint32(1)
	s, salts := newSealer(1, &epoch), map[lcfs.Salt]bool{}
	for _, c := range []struct {
		number uint64
		epoch  uint32
		keys   int
	}{{1, 1, 1}, {2, 1, 1}, {3, 2, 2}, {1 << bitsPerKey, 2, 3}} {
		epoch = c.epoch
		sealed, err := s.Seal(nil, c.number, nil)
		must(t, err)
		h, err := seal.ParseHeader(sealed)
		must(t, err)
		if salts[h.Salt] = true; len(salts) != c.keys || h.E != c.epoch {
			t.Errorf("%+v: %d keys, epoch %d", c, len(salts), h.E)
		}
	}
}

func FuzzEntries(f *testing.F) {
	f.Add(encodeEntries(examples))
	f.Fuzz(func(t *testing.T, b []byte) {
		if entries, err := ParseEntries(b); err == nil && !bytes.Equal(encodeEntries(entries), b) {
			t.Errorf("%x has another encoding", b)
		}
	})
}
