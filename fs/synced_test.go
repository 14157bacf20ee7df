package fs

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"lcfs/fs/internal/ops"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/pkg/meta"
	"lcfs/test/harness/memnet"
)

// tapped is a network that counts what goes to a master, by connection, and can break the last.
type tapped struct {
	below  client.Network
	master string
	mu     sync.Mutex
	conns  []*tappedConn
}

type tappedConn struct {
	net.Conn
	sent atomic.Int64
}

func (c *tappedConn) Write(p []byte) (int, error) {
	c.sent.Add(int64(len(p)))
	return c.Conn.Write(p)
}

func (n *tapped) dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := n.below.Dial(ctx, addr)
	if err != nil || addr != n.master {
		return c, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.conns = append(n.conns, &tappedConn{Conn: c})
	return n.conns[len(n.conns)-1], nil
}

// all returns the connections in the order in which they were made.
func (n *tapped) all() []*tappedConn {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.conns
}

// TestSyncedWritesOnLane has a mount sync after each write, over a network. Its commits take a
// second connection. When that breaks, no write fails and none is lost.
func TestSyncedWritesOnLane(t *testing.T) { memnet.Run(t, testSyncedWritesOnLane) }

func testSyncedWritesOnLane(t *testing.T) {
	cfg := newConfig(t)
	network, far := &tapped{below: memnet.Of(t), master: cfg.Masters[0]}, cfg
	far.Network = client.Network{Dialer: network.dial}
	v := openVolume(t, far)
	a, err := v.ops.Create(bg, lcfs.RootIno, "f", meta.TypeFile|0o644, 0, ops.Caller{})
	must(t, err)
	f, err := v.ops.Open(bg, a.Ino, false)
	must(t, err)
	var want []byte
	for range 3 {
		// a lane is the second connection to be made, after that of its stream
		made := len(network.all()) &^ 1
		var lane *tappedConn
		for i := 0; lane == nil || lane.sent.Load() < 100<<10; i++ {
			p := bytes.Repeat([]byte{byte(i)}, 4096)
			must(t, v.ops.Write(bg, f, int64(len(want)), p))
			must(t, v.ops.FsyncFile(bg, f))
			want = append(want, p...)
			if all := network.all(); len(all) >= made+2 {
				lane = all[len(all)-1]
			}
			if i == 5000 {
				t.Fatalf("commits take no lane; %d connections were made", len(network.all()))
			}
		}
		must(t, lane.Close())
	}
	other := openVolume(t, cfg)
	g, err := other.ops.Open(bg, a.Ino, false)
	must(t, err)
	got := make([]byte, len(want)+1)
	n, err := other.ops.Read(bg, g, 0, got)
	if err != nil || !bytes.Equal(got[:n], want) {
		t.Errorf("the file has %d bytes, want %d, or others: %v", n, len(want), err)
	}
	v.ops.Release(a.Ino)
	other.ops.Release(a.Ino)
	must(t, v.Close(bg))
	must(t, other.Close(bg))
}

// TestLocksUnderLeases has programs of two mounts take one lock in bursts, long enough for leases.
// Never do two have it, and a test sees the holder on either mount.
func TestLocksUnderLeases(t *testing.T) { memnet.Run(t, testLocksUnderLeases) }

func testLocksUnderLeases(t *testing.T) {
	t.Log("seed", *seed)
	cfg := newConfig(t)
	mounts := []*Volume{openVolume(t, cfg), openVolume(t, cfg)}
	lock := func(ino lcfs.Ino, owner uint64) locks.Lock {
		return locks.Lock{Ino: ino, Write: true, Owner: locks.Owner{ID: owner}, Range: lcfs.Range{Len: 1}}
	}
	create := func(name string) ops.Attr {
		a, err := mounts[0].ops.Create(bg, lcfs.RootIno, name, meta.TypeFile|0o644, 0, ops.Caller{})
		must(t, err)
		must(t, mounts[0].ops.SyncAll(bg))
		return a
	}
	rnd := rand.New(rand.NewPCG(*seed, 0))
	for round := range 30 {
		a, b := create(fmt.Sprint("a", round)), create(fmt.Sprint("b", round))
		first, second := mounts[round%2].ops, mounts[1-round%2].ops
		for range 10 {
			must(t, first.Lock(bg, lock(a.Ino, 1), false))
			must(t, first.Unlock(bg, lock(a.Ino, 1)))
		}
		must(t, first.Lock(bg, lock(a.Ino, 1), false)) // of which the masters know nothing
		if rnd.IntN(2) == 0 {
			if holder, err := second.TestLock(bg, lock(a.Ino, 2)); holder == nil || holder.Len != 1 {
				t.Fatalf("the other mount finds %+v, %v", holder, err)
			}
		} else if err := second.Lock(bg, lock(a.Ino, 2), false); lcfs.KindOf(err) != lcfs.Locked {
			t.Fatalf("the other mount tries the lock: %v", err)
		}
		must(t, first.Unlock(bg, lock(a.Ino, 1)))
		var holders atomic.Int32
		var running sync.WaitGroup
		for i := range uint64(4) {
			v, l, n := mounts[i%2].ops, lock(b.Ino, i), rnd.IntN(40)
			running.Go(func() {
				for k := range n {
					err := v.Lock(bg, l, k%2 == 0)
					if lcfs.KindOf(err) == lcfs.Locked {
						continue
					}
					if holders.Add(1) != 1 || err != nil {
						t.Errorf("two programs have the lock, or: %v", err)
					}
					runtime.Gosched()
					holders.Add(-1)
					if err := v.Unlock(bg, l); err != nil {
						t.Error(err)
					}
				}
			})
		}
		running.Wait()
	}
	for _, v := range mounts {
		must(t, v.Close(bg))
	}
}
