package ops_test

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

const treeTrip = 4 * time.Millisecond // costs as much as 200 names

// farTree is a tree for mounts that prefetch its directories.
type farTree struct {
	*world
	t    *testing.T
	dirs map[lcfs.Ino]map[string]lcfs.Ino
	// of the latest mount: prefetched names, and the programs' own requests
	prefetched, requests atomic.Int64
}

// withFarTree makes a tree. widths has the number of names in each directory of a level; the last
// level has files. All names are numbers.
func withFarTree(t *testing.T, widths []int, test func(*testing.T, *farTree)) {
	synctest.Test(t, func(t *testing.T) {
		f := &farTree{world: newWorld(t), t: t, dirs: map[lcfs.Ino]map[string]lcfs.Ino{}}
		m := f.mount(t, false)
		m.grantVolumeLease()
		f.fillDir(m, root, widths)
		m.recallVolumeLease(t)
		test(t, f)
	})
}

func (f *farTree) fillDir(m *mount, dir lcfs.Ino, widths []int) {
	names := map[string]lcfs.Ino{}
	f.dirs[dir] = names
	for i := range widths[0] {
		if name := fmt.Sprint(i); len(widths) == 1 {
			names[name] = m.create(f.t, dir, name, meta.TypeFile|0o644)
		} else {
			names[name] = m.create(f.t, dir, name, meta.TypeDir|0o755)
			f.fillDir(m, names[name], widths[1:])
		}
	}
}

// mountFar returns a cold mount. alter may change or delay the answers to its prefetches.
func (f *farTree) mountFar(maxNodes int, alter func(tree []*wire.Listing)) *mount {
	time.Sleep(time.Minute) // earlier mounts come to rest
	synctest.Wait()
	f.prefetched.Store(0)
	f.requests.Store(0)
	f.Answer = func(g *wire.Get, rows *wire.Rows) {
		if !g.IfFree {
			f.requests.Add(1)
		}
		for _, l := range rows.Tree {
			f.prefetched.Add(int64(len(l.Rows.GetDentries())))
		}
		if alter != nil && len(rows.Tree) > 0 {
			alter(rows.Tree)
		}
		time.Sleep(treeTrip)
	}
	m := f.mount(f.t, false, func(c *metadata.Config) {
		c.RoundTrip, c.MaxNodes = func() time.Duration { return treeTrip }, maxNodes
	})
	m.grantVolumeLease()
	time.Sleep(time.Second)
	return m
}

// checkDir lists a directory and looks up its names. It returns the subdirectories.
func (f *farTree) checkDir(m *mount, dir lcfs.Ino) (subdirs []lcfs.Ino) {
	list, _, err := m.List(bg, dir)
	must(f.t, err)
	got := map[string]lcfs.Ino{}
	for _, e := range list {
		a, err := m.Lookup(bg, dir, e.Name)
		must(f.t, err)
		if got[e.Name] = a.Ino; a.IsDir() {
			subdirs = append(subdirs, a.Ino)
		} else if a.Size != 0 {
			f.t.Errorf("inode %d has %d bytes", a.Ino, a.Size)
		}
	}
	if !maps.Equal(got, f.dirs[dir]) {
		f.t.Errorf("directory %d has %v, want %v", dir, got, f.dirs[dir])
	}
	return subdirs
}

func (f *farTree) checkTree(m *mount, dir lcfs.Ino) {
	for _, sub := range f.checkDir(m, dir) {
		f.checkTree(m, sub)
	}
}

// TestPrefetchedLies has the masters falsify two listings of each prefetch. Programs must see the
// true tree, and no error.
func TestPrefetchedLies(t *testing.T) {
	for name, lie := range map[string]func(a, b *wire.Listing){
		"a name is missing":     func(a, _ *wire.Listing) { a.Rows.Dentries = a.Rows.Dentries[1:] },
		"all names are missing": func(a, _ *wire.Listing) { a.Rows.Dentries = nil },
		"a name comes twice":    func(a, _ *wire.Listing) { a.Rows.Dentries[1] = a.Rows.Dentries[0] },
		"a name from elsewhere": func(a, b *wire.Listing) { a.Rows.Dentries[0] = b.Rows.Dentries[0] },
		"a name is cut":         func(a, _ *wire.Listing) { a.Rows.Dentries[2] = a.Rows.Dentries[2][:9] },
		"listings are swapped":  func(a, b *wire.Listing) { a.Ino, b.Ino = b.Ino, a.Ino },
		"records are missing":   func(a, _ *wire.Listing) { a.Rows.Inodes = nil },
		"a huge count":          func(a, _ *wire.Listing) { a.Rows, a.Count = nil, 1<<32-1 },
		"no such directory":     func(a, b *wire.Listing) { a.Ino, b.Ino = 0, 1<<63 },
		"a name is damaged": func(a, _ *wire.Listing) {
			d, _ := meta.ParseDentry(bytes.Clone(a.Rows.Dentries[0]))
			d.Name[len(d.Name)-1] ^= 1
			a.Rows.Dentries[0] = d.Append(nil)
		},
		"inodes are swapped": func(a, _ *wire.Listing) {
			d, _ := meta.ParseDentry(a.Rows.Dentries[0])
			e, _ := meta.ParseDentry(a.Rows.Dentries[1])
			d.Ino, d.FID, e.Ino, e.FID = e.Ino, e.FID, d.Ino, d.FID
			a.Rows.Dentries[0], a.Rows.Dentries[1] = d.Append(nil), e.Append(nil)
		},
		"a record is altered": func(a, _ *wire.Listing) {
			n, _ := meta.ParseInode(a.Rows.Inodes[1])
			n.Size++
			a.Rows.Inodes[1] = n.Append(nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFarTree(t, []int{4, 2, 3}, func(t *testing.T, f *farTree) {
				var lied atomic.Bool
				m := f.mountFar(0, func(tree []*wire.Listing) {
					if len(tree) == 3 {
						lie(tree[1], tree[2])
						lied.Store(true)
					}
				})
				if f.checkTree(m, root); !lied.Load() {
					t.Error("the mount has prefetched no tree")
				}
			})
		})
	}
}

// TestLatePrefetch has the mount change a directory while its listing is on the way. A later
// refusal drops the changed node from the cache.
func TestLatePrefetch(t *testing.T) {
	for _, refuses := range []bool{false, true} {
		withFarTree(t, []int{2, 1, 3}, func(t *testing.T, f *farTree) {
			dir := f.dirs[f.dirs[root]["1"]]["0"]
			var delayed atomic.Bool
			m := f.mountFar(0, func(tree []*wire.Listing) {
				if slices.ContainsFunc(tree, func(l *wire.Listing) bool { return l.Ino == uint64(dir) }) &&
					!delayed.Swap(true) {
					time.Sleep(2 * time.Second)
				}
			})
			f.checkDir(m, root)
			f.checkDir(m, f.dirs[root]["0"])
			if time.Sleep(time.Second); !delayed.Load() {
				t.Fatal("the mount does not prefetch the directory")
			}
			f.dirs[dir]["new"] = m.create(t, dir, "new", meta.TypeFile|0o644)
			must(t, m.names.Flush(bg))
			if refuses {
				f.Refuse = func(*meta.Commit) lcfs.Kind { return lcfs.NoSpace }
				_, err := m.SetAttr(bg, dir, ops.Change{Mode: new(uint32)})
				must(t, err)
				wantKind(t, "flush", m.names.Flush(bg), lcfs.NoSpace)
				f.Refuse = nil
			}
			time.Sleep(2 * time.Second)
			f.checkDir(m, dir)
		})
	}
}

// TestTreePrefetchIsBounded counts the prefetched names of a tree that has 7,380.
func TestTreePrefetchIsBounded(t *testing.T) {
	withFarTree(t, []int{60, 2, 60}, func(t *testing.T, f *farTree) {
		const names, dirs = 7380, 181
		check := func(what string, mostNames, mostRequests int64) {
			time.Sleep(time.Minute)
			got, requests := f.prefetched.Load(), f.requests.Load()
			t.Logf("%s: %d prefetched names, %d other requests", what, got, requests)
			if got > mostNames || requests > mostRequests {
				t.Errorf("want at most %d and %d", mostNames, mostRequests)
			}
		}
		m := f.mountFar(0, nil)
		f.checkDir(m, root)
		check("one listing", 0, 2)
		m = f.mountFar(0, nil)
		f.checkDir(m, f.checkDir(m, root)[0])
		check("two listings", 2000, 3)
		f.checkTree(f.mountFar(0, nil), root)
		check("a walk", names*11/10, dirs/10)
		f.checkTree(f.mountFar(2000, nil), root)
		check("a walk with a small cache", names*3/2, 3*dirs)
		f.checkTree(f.mountFar(200, nil), root)
		check("a walk without room for guesses", 0, 5*dirs)
	})
}
