package fs

import (
	"context"
	"fmt"
	iofs "io/fs"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
)

// lateConn makes a mount far from its leader.
type lateConn struct{ net.Conn }

func (c lateConn) Write(p []byte) (int, error) {
	time.Sleep(6 * time.Millisecond)
	return c.Conn.Write(p)
}

// farPair is a near and a far mount of a volume with the files top/0/sub/file to top/7/sub/file.
// Neither has used them.
type farPair struct {
	*testing.T
	near, far *Volume
	inos      map[string]lcfs.Ino // by path
}

func newFarPair(t *testing.T) farPair {
	t.Parallel()
	cfg := newConfig(t)
	p, maker := farPair{T: t, inos: map[string]lcfs.Ino{".": lcfs.RootIno}}, openVolume(t, cfg)
	for i := range 8 {
		dir := fmt.Sprintf("top/%d/sub", i)
		must(t, maker.Root(bg).MkdirAll(dir, 0o755))
		must(t, maker.Root(bg).WriteFile(dir+"/file", nil, 0o644))
		ino, names := lcfs.RootIno, strings.Split(dir, "/")
		for n, name := range names {
			ino = maker.db.Known(ino, name)
			p.inos[strings.Join(names[:n+1], "/")] = ino
		}
	}
	must(t, maker.Close(bg))
	p.near = openVolume(t, cfg)
	cfg.Network = client.Network{Dialer: func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := client.Network{}.Dial(ctx, addr)
		return lateConn{conn}, err
	}}
	p.far = openVolume(t, cfg)
	t.Cleanup(func() {
		must(t, p.near.Close(bg))
		must(t, p.far.Close(bg))
	})
	return p
}

func (p farPair) await(what string, done func() bool) {
	p.Helper()
	for end := time.Now().Add(time.Minute); !done(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			p.Fatal("waited in vain until " + what)
		}
	}
}

func (p farPair) listDirs(v *Volume, dirs ...string) (last []iofs.DirEntry) {
	p.Helper()
	for _, dir := range dirs {
		var err error
		last, err = iofs.ReadDir(v.Root(bg).FS(), dir)
		must(p, err)
	}
	return last
}

// beginWalk lists two directories in the far mount, and waits for the prefetch of others.
func (p farPair) beginWalk(others ...int) {
	p.Helper()
	p.listDirs(p.far, "top", "top/0")
	for _, i := range others {
		dir := fmt.Sprintf("top/%d/sub", i)
		p.await(dir+" is prefetched", func() bool { return p.far.db.Known(p.inos[dir], "file") != 0 })
	}
}

func (p farPair) hasLease(v *Volume, dir string) (has bool) {
	v.db.Holdings(func(_, read, write, _ []lcfs.Ino) { has = slices.Contains(append(read, write...), p.inos[dir]) })
	return has
}

func TestTreePrefetchLeavesWritersAlone(t *testing.T) {
	p := newFarPair(t)
	const busy = "top/3/sub"
	must(t, p.near.Root(bg).WriteFile(busy+"/new", nil, 0o644))
	p.await("the writer has its lease", func() bool { return p.near.db.Owns(p.inos[busy]) })
	p.beginWalk(1, 2, 4, 5, 6, 7)
	p.await("the writer's parent is prefetched", func() bool { return p.far.db.Known(p.inos["top/3"], "sub") != 0 })
	p.listDirs(p.far, ".") // a round trip behind the prefetch
	if !p.near.db.Owns(p.inos[busy]) || p.far.db.Known(p.inos[busy], "file") != 0 {
		t.Error("the prefetch has entered a directory that another mount changes")
	}
	if got := p.listDirs(p.far, busy); len(got) != 2 {
		t.Errorf("a program finds %v there", got)
	}
}

func TestPrefetchedRowsEndWithTheirLease(t *testing.T) {
	p := newFarPair(t)
	p.beginWalk(5)
	must(t, p.near.Root(bg).Chmod("top/5/sub/file", 0o600))
	p.await("the far mount has a new lease", func() bool {
		_, err := p.far.Root(bg).Stat("top/5/sub")
		must(t, err)
		return p.hasLease(p.far, "top/5/sub")
	})
	if info, err := p.far.Root(bg).Stat("top/5/sub/file"); err != nil || info.Mode() != 0o600 {
		t.Errorf("after another mount's chmod: %v, %v", info, err)
	}
}

func TestUnusedLeasesGoBack(t *testing.T) {
	p := newFarPair(t)
	p.beginWalk(5)
	p.await("the unused lease is back", func() bool { return !p.hasLease(p.far, "top/5/sub") })
	if !p.hasLease(p.far, "top/0") {
		t.Error("the lease that a program has used is gone, too")
	}
}

func TestWriteLeasesComeAheadAndGoBack(t *testing.T) {
	p := newFarPair(t)
	p.listDirs(p.near, "top/5")
	p.beginWalk(5)
	for i := range 3 {
		must(t, p.far.Root(bg).Symlink("sub", fmt.Sprintf("top/%d/link", i)))
	}
	p.await("the far mount has a write lease ahead", func() bool { return p.far.db.Owns(p.inos["top/5"]) })
	if p.hasLease(p.near, "top/5") {
		t.Error("the reader keeps its lease")
	}
	p.listDirs(p.far, "top/5")
	p.await("the write lease is back", func() bool { return !p.far.db.Owns(p.inos["top/5"]) })
}
