package wire

import (
	"bytes"
	"testing"

	"google.golang.org/protobuf/proto"
)

// TestOldFieldNames holds that a field has the same bytes on the wire under its old and its new
// name, also inside other messages and in copies.
func TestOldFieldNames(t *testing.T) {
	row := func(r *ChunkRow) proto.Message { return &Rows{Chunks: []*ChunkRow{r}} }
	alive := func(k *KeepAlive) proto.Message { return &Up{Body: &Up_KeepAlive{KeepAlive: k}} }
	for _, c := range []struct {
		old, present proto.Message
		want         []byte
	}{
		{&ChunkRow{Id: 1, Settled: 7}, &ChunkRow{Id: 1, Synced: 7}, []byte{1 << 3, 1, 4 << 3, 7}},
		{row(&ChunkRow{Settled: 7}), row(&ChunkRow{Synced: 7}), []byte{6<<3 | 2, 2, 4 << 3, 7}},
		{alive(&KeepAlive{Unsettled: 3, Settling: true}), alive(&KeepAlive{Pending: 3, Returning: true}),
			[]byte{3<<3 | 2, 4, 2 << 3, 3, 4 << 3, 1}},
	} {
		for i, m := range []proto.Message{c.old, c.present, proto.Clone(c.old), proto.Clone(c.present)} {
			if got, err := proto.Marshal(m); err != nil || !bytes.Equal(got, c.want) || proto.Size(m) != len(got) {
				t.Errorf("%v, form %d: got %x, %v, want %x", c.present, i, got, err, c.want)
			}
		}
	}
}

// TestOldFieldsDecoded holds that a program reads a received field by either name, and may change
// it by either name before it sends the message on.
func TestOldFieldsDecoded(t *testing.T) {
	k := roundTrip(t, &Up{Body: &Up_KeepAlive{KeepAlive: &KeepAlive{Pending: 3, Returning: true}}}).GetKeepAlive()
	if k.Unsettled != 3 || k.GetUnsettled() != 3 || !k.Settling || !k.GetSettling() {
		t.Errorf("got %d and %t", k.Unsettled, k.Settling)
	}
	k.Pending, k.Settling = 0, false
	if k = roundTrip(t, k); k.Pending != 0 || k.Unsettled != 0 || k.Returning || k.Settling {
		t.Errorf("after a change: %v", k)
	}
	for _, c := range []struct {
		change func(*ChunkRow)
		want   uint32
	}{
		{func(*ChunkRow) {}, 7},
		{func(r *ChunkRow) { r.Settled = 9 }, 9},
		{func(r *ChunkRow) { r.Settled = 0 }, 0},
		{func(r *ChunkRow) { r.Synced = 8 }, 8},
	} {
		r := roundTrip(t, &Rows{Chunks: []*ChunkRow{{Synced: 7}}}).Chunks[0]
		c.change(r)
		if got := roundTrip(t, r); r.GetSettled() != c.want || got.Settled != c.want || got.Synced != c.want {
			t.Errorf("got %d, and after sending %d and %d, want %d", r.GetSettled(), got.Settled, got.Synced, c.want)
		}
	}
	if r := (*ChunkRow)(nil); r.GetSettled() != 0 || proto.Size(r) != 0 {
		t.Error("a nil row is not empty")
	}
}

// roundTrip returns a message as its receiver gets it.
func roundTrip[M proto.Message](t *testing.T, m M) M {
	t.Helper()
	got := m.ProtoReflect().New().Interface().(M)
	b, err := proto.Marshal(m)
	if err == nil {
		err = proto.Unmarshal(b, got)
	}
	if err != nil {
		t.Fatal(err)
	}
	return got
}
