package client

import (
	"context"
	"fmt"
	"math/bits"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

var (
	code21 = erasure.Code{Data: 2, Parity: 1}
	code22 = erasure.Code{Data: 2, Parity: 2}
	code32 = erasure.Code{Data: 3, Parity: 2}
)

func TestReadAsksOneServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, code32)
		r.want("read", r.read(3*leaf+5, 2*leaf), nil)
		r.want("reads within a shard", r.takeReadCounts(), "[0 1 0 0 0]")
		r.readAll()
		r.want("reads over two borders", r.takeReadCounts(), "[1 1 1 0 0]")
		r.addServer(erasure.Whole)
		r.want("read", r.read(5, leaf), nil)
		r.want("reads with a whole replica", r.takeReadCounts(), "[0 0 0 0 0 1]")
		r.row.Replicas[5].State = uint32(meta.ReplicaStale)
		r.want("read", r.read(5, leaf), nil)
		r.want("reads with a stale whole replica", r.takeReadCounts(), "[1 0 0 0 0 0]")
		r.want("behind the end", lcfs.KindOf(r.read(len(r.chunk)-1, 2)), lcfs.Corrupt)
	})
}

// TestEveryLoss takes each set of servers away, for mounts and for copies.
func TestEveryLoss(t *testing.T) {
	for _, code := range []erasure.Code{code21, code32, {Data: 4, Parity: 1}} {
		inBubble(t, code.String(), func(t *testing.T) {
			r := newRig(t, code)
			for lost := range uint(1) << code.Shards() {
				for i, f := range r.servers {
					f.down.Store(lost>>i&1 != 0)
				}
				want := lcfs.Other
				if bits.OnesCount(lost) > int(code.Parity) {
					want = lcfs.Unavailable
				}
				start := time.Now()
				_, err := r.copyAll(nil)
				for _, err := range []error{err, r.read(1, len(r.chunk)-1)} {
					if lcfs.KindOf(err) != want || (err == nil) != (want == lcfs.Other) || time.Since(start) > 0 {
						t.Errorf("without %b: %v after %v", lost, err, time.Since(start))
					}
				}
			}
		})
	}
}

func TestReadAvoidsWaits(t *testing.T) {
	inBubble(t, "a server hangs", func(t *testing.T) {
		r := newRig(t, code21)
		r.servers[0].hangs.Store(true)
		r.want("first read", r.readAll(), hedgeAfter)
		r.takeReadCounts()
		r.want("second read", r.readAll(), time.Duration(0))
		r.want("its requests", r.takeReadCounts(), "[0 2 1]")
	})
	inBubble(t, "two servers hang", func(t *testing.T) {
		r := newRig(t, code32)
		r.servers[0].hangs.Store(true)
		r.servers[3].hangs.Store(true)
		r.want("first read", r.readAll(), 2*hedgeAfter)
		r.want("second read", r.readAll(), time.Duration(0))
	})
	inBubble(t, "a server is unknown, another is damaged", func(t *testing.T) {
		r := newRig(t, code32)
		r.unlistServer(1)
		r.want("read", r.readAll(), time.Duration(0))
		r.servers[0].flipBitInLeaf(1)
		r.want("read leaf by leaf", r.readAll(), time.Duration(0))
		r.row.Replicas[3].State = uint32(meta.ReplicaStale)
		r.want("read with a stale shard", r.readAll(), time.Duration(0))
	})
	inBubble(t, "a server is unknown, the parity shard has grown", func(t *testing.T) {
		r := newRig(t, code21)
		r.unlistServer(0)
		r.servers[2].replaceReplica(erasure.Whole)
		r.want("read", r.readAll(), time.Duration(0))
	})
	inBubble(t, "the row names a server before the list does", func(t *testing.T) {
		r := newRig(t, code21, 1, 2)
		r.unlistServer(0)
		time.AfterFunc(time.Second, func() { r.SetServers(&wire.Servers{Servers: r.list}) })
		r.want("read", r.readAll(), time.Second)
	})
	inBubble(t, "a server hangs, another is damaged", func(t *testing.T) {
		r := newRig(t, code32)
		r.servers[0].hangs.Store(true)
		r.servers[1].flipBitInLeaf(0)
		r.want("first read", r.read(3*leaf, 20), nil)
		start := time.Now()
		r.want("second read", r.read(3*leaf, 20), nil)
		r.want("its time", time.Since(start), time.Duration(0))
	})
	inBubble(t, "a suspect is needed", func(t *testing.T) {
		r := newRig(t, code21)
		r.list[0].Suspect = true
		r.SetServers(&wire.Servers{Servers: r.list})
		r.want("read", r.read(0, leaf), nil)
		r.want("requests", r.takeReadCounts(), "[0 1 1]")
		r.servers[2].hangs.Store(true)
		r.want("read", r.readAll(), hedgeAfter)
	})
	inBubble(t, "the reader gives up", func(t *testing.T) {
		r := newRig(t, code21)
		r.servers[0].hangs.Store(true)
		r.servers[1].hangs.Store(true)
		ctx, cancel := context.WithCancel(t.Context())
		start := time.Now()
		time.AfterFunc(time.Second, cancel)
		r.want("kind", lcfs.KindOf(r.Read(ctx, r.row, 0, make([]byte, 9), nil)), lcfs.Interrupted)
		r.want("time", time.Since(start), time.Second)
	})
}

func TestReadReportsOnlyTheBadServer(t *testing.T) {
	for _, c := range []struct {
		name       string
		down, flip int
		accused    string
	}{
		{"a data shard", 4, 1, "[0 1 0 0 0]"},
		{"a data shard to decode from", 0, 2, "[0 0 1 0 0]"},
		{"a parity shard", 0, 3, "[0 0 0 1 0]"},
	} {
		inBubble(t, c.name, func(t *testing.T) {
			r := newRig(t, code32)
			r.servers[c.down].down.Store(true)
			r.servers[c.flip].flipBitInLeaf(0)
			r.want("read", r.read(5, 4*leaf), nil)
			r.want("accused", r.takeCheckCounts(), c.accused)
		})
	}
	inBubble(t, "too much damage", func(t *testing.T) {
		r := newRig(t, code21)
		r.servers[0].flipBitInLeaf(1)
		r.servers[2].flipBitInLeaf(1)
		r.want("kind", lcfs.KindOf(r.read(leaf, 20)), lcfs.Corrupt)
		r.want("accused", r.takeCheckCounts(), "[1 0 1]")
	})
	inBubble(t, "the committed blocks do not open", func(t *testing.T) {
		r := newRig(t, code21)
		err := r.Read(t.Context(), r.row, 0, make([]byte, 9), func([]byte) error { return lcfs.Invalid })
		r.want("kind", lcfs.KindOf(err), lcfs.Corrupt)
		r.want("accused", r.takeCheckCounts(), "[0 0 0]")
	})
	inBubble(t, "whole replicas without a code", func(t *testing.T) {
		r := newRig(t, code21, erasure.Whole, erasure.Whole)
		r.row.Code = nil
		r.servers[0].flipBitInLeaf(1)
		r.servers[1].flipBitInLeaf(2)
		r.readAll()
	})
}

// TestOldRows reads with the row of each step of a chunk's life, from the disks of each later step.
// A read may fail only with a kind after which a mount gets the row again.
func TestOldRows(t *testing.T) {
	const none, whole = erasure.Shard(9), erasure.Whole
	steps := [][]erasure.Shard{
		{whole, whole, none, none}, {whole, whole, 1, none}, {whole, whole, 1, 2}, {3, whole, 1, 2},
		{3, none, 1, 2}, {3, 1, none, 2}, // converted; moved
		{whole, 1, none, 2}, {whole, none, none, 2}, {whole, none, none, whole}, {none, none, whole, whole},
	}
	for then := range steps {
		for now := then; now < len(steps); now++ {
			inBubble(t, fmt.Sprint(then, "-", now), func(t *testing.T) {
				r := newRig(t, code21, whole, whole, whole, whole)
				entries := r.row.Replicas
				r.row.Replicas = nil
				if then == 0 {
					r.row.Code = nil
				}
				for i, s := range steps[then] {
					if entries[i].Shard = uint32(s); s != none {
						r.row.Replicas = append(r.row.Replicas, entries[i])
					}
					if r.servers[i].bytes = nil; steps[now][i] != none {
						r.servers[i].replaceReplica(steps[now][i])
					}
				}
				err := r.read(1, len(r.chunk)-1)
				// From step 2 on, the row names enough servers that still have the bytes.
				mustWork := now == then || then >= 2 && now <= 8
				kind := lcfs.KindOf(err)
				if err != nil && (mustWork || kind != lcfs.Corrupt && kind != lcfs.Unauthenticated) {
					t.Error(err)
				}
				r.want("accused", r.takeCheckCounts(), "[0 0 0 0]")
				if now == then && r.refused.Load() > 0 || then == 4 && now == 5 && r.refused.Load() == 0 {
					t.Errorf("%d refusals are reported", r.refused.Load())
				}
			})
		}
	}
}

// TestDescriptorOfReplacedReplica reads while the descriptor of a replica is of no use any more.
func TestDescriptorOfReplacedReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, code21)
		r.row.Synced = r.row.Length
		path := filepath.Join(t.TempDir(), "replica")
		for _, content := range [][]byte{r.chunk[:leaf], nil, make([]byte, len(r.chunk))} {
			if err := os.WriteFile(path, content, 0o600); err != nil {
				t.Fatal(err)
			}
			f, err := os.Open(path)
			if err != nil {
				t.Fatal(err)
			}
			raw, _ := f.SyscallConn()
			r.files.open[7] = &fileRequest{}
			r.files.open[7].file.Store(&file{File: f, raw: raw})
			r.readAll()
			r.want("reads", r.takeReadCounts(), "[1 1 0]")
			r.files.forget(7)
		}
		r.want("accused", r.takeCheckCounts(), "[0 0 0]")
	})
}
