package editstest

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	"lcfs/fs/internal/edits"
	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

var (
	errorKinds = map[string]lcfs.Kind{"omitted": lcfs.AccessDenied, "damaged": lcfs.Corrupt, "stale": lcfs.Stale,
		"no attribute": lcfs.NoAttr, "limit": lcfs.Limit}
	errPlanted = lcfs.E("read", lcfs.Unavailable, nil)
)

// hook has the effect of a line with "fail" or "after".
type hook struct {
	verb   string
	moment *Moment  // nil: any
	ino    lcfs.Ino // 0: any
	err    error
	run    func()
}

func (v *Volume) addHook(request []string, h hook) {
	if h.verb = request[0]; len(request) > 1 {
		h.moment = v.FindMoment(request[1])
	}
	if len(request) > 2 {
		h.ino = v.findInode(request[2]).Ino
	}
	v.hooks = append(v.hooks, h)
}

// answerRequest counts a request, and calls answer unless the request fails.
func answerRequest[T any](m *Moment, verb string, inos []lcfs.Ino, answer func() (T, error)) (none T, _ error) {
	v := m.v
	v.counts[verb]++
	if v.requests++; v.requests == v.failAt {
		return none, errPlanted
	}
	for i, h := range v.hooks {
		if h.verb != verb || cmp.Or(h.moment, m) != m || h.ino != 0 && !slices.Contains(inos, h.ino) {
			continue
		}
		if h.err != nil {
			return none, h.err
		}
		v.hooks[i] = hook{}
		defer h.run()
	}
	return answer()
}

// readInode is answerRequest for one inode, which must exist.
func readInode[T any](m *Moment, verb string, ino lcfs.Ino, read func(*inode) T) (T, error) {
	return answerRequest(m, verb, []lcfs.Ino{ino}, func() (none T, _ error) {
		if m.inodes[ino] == nil {
			return none, lcfs.E("read", lcfs.Stale, nil)
		}
		return read(m.inodes[ino]), nil
	})
}

// Attrs implements diff.Moment.
func (m *Moment) Attrs(_ context.Context, inos []lcfs.Ino) (map[lcfs.Ino]ops.Attr, error) {
	return answerRequest(m, "attrs", inos, func() (map[lcfs.Ino]ops.Attr, error) {
		all := map[lcfs.Ino]ops.Attr{}
		for _, ino := range inos {
			if n := m.inodes[ino]; n != nil {
				a := ops.Attr{Inode: n.Inode}
				if a.IsDir() {
					a.Nlink++ // for "."
				}
				all[ino] = a
			}
		}
		return all, nil
	})
}

// List implements diff.Moment.
func (m *Moment) List(_ context.Context, dir lcfs.Ino) (list []metadata.Entry, parent lcfs.Ino, err error) {
	if n := m.inodes[dir]; n != nil && !n.IsDir() {
		return nil, 0, lcfs.E("list", lcfs.NotDir, nil)
	}
	parent, err = readInode(m, "list", dir, func(n *inode) lcfs.Ino {
		for _, name := range slices.Sorted(maps.Keys(n.names)) {
			child := m.inodes[n.names[name]]
			list = append(list, metadata.Entry{Name: name, Ino: child.Ino, Type: uint8(child.Mode >> 12)})
		}
		return n.Parent
	})
	return list, parent, err
}

// Lookup implements changelog.Moment.
func (m *Moment) Lookup(_ context.Context, dir lcfs.Ino, name string) (ops.Attr, error) {
	a, err := readInode(m, "list", dir, func(n *inode) ops.Attr {
		return ops.Attr{Inode: cmp.Or(m.inodes[n.names[name]], &inode{}).Inode}
	})
	if err == nil && a.Ino == 0 {
		err = lcfs.E("look up", lcfs.NotFound, nil)
	}
	return a, err
}

// ListXattr implements diff.Moment.
func (m *Moment) ListXattr(_ context.Context, ino lcfs.Ino) ([]string, error) {
	return readInode(m, "xattrs", ino, func(n *inode) []string { return slices.Sorted(maps.Keys(n.xattrs)) })
}

// GetXattr implements diff.Moment.
func (m *Moment) GetXattr(_ context.Context, ino lcfs.Ino, name string) ([]byte, error) {
	return readInode(m, "xattrs", ino, func(n *inode) []byte { return []byte(n.xattrs[name]) })
}

// HasSameContent compares a file with one of a later moment. Like the mount, it compares only as
// many bytes as the first file has.
func (m *Moment) HasSameContent(was lcfs.Ino, later *Moment, is lcfs.Ino) (bool, error) {
	return readInode(m, "content", was, func(n *inode) bool {
		other := cmp.Or(later.inodes[is], &inode{}).content
		return n.content == other[:min(len(other), len(n.content))]
	})
}

// findNumbered returns a snapshot, or the present for 0.
func (v *Volume) findNumbered(number uint64) *Moment {
	if number == 0 {
		return v.now
	}
	return v.snapshots[number-1]
}

var loadRing = sync.OnceValue(func() *keys.Ring {
	id := must(keys.NewIdentity())
	return must(must(keys.Format(id, keys.DefaultParams())).Unlock(id))
})

func must[T any](result T, err error) T {
	if err != nil {
		panic(err)
	}
	return result
}

// NewReader returns a reader of the volume's edits.
func (v *Volume) NewReader() *edits.Reader { return edits.NewReader(master{v}, loadRing()) }

// master implements edits.Master.
type master struct{ *Volume }

func (m master) ListEdits(_ context.Context, q *wire.ListEdits) (*wire.Edits, error) {
	verb, page := "edits", &wire.Edits{First: m.first, Forgotten: m.forgotten}
	if len(q.Only) == 0 {
		verb = "all-edits"
	}
	return answerRequest(m.findNumbered(q.Since), verb, nil, func() (*wire.Edits, error) {
		for _, e := range m.edits {
			row := &wire.EditRow{Snapshot: e.Snapshot, Ino: uint64(cmp.Or(e.Dir, e.Ino))}
			if e.Snapshot < q.Since || q.Until != 0 && e.Snapshot >= q.Until ||
				len(q.Only) > 0 && !slices.Contains(q.Only, row.Ino) {
				continue
			}
			if e.Dir != 0 {
				row.Name = must(must(loadRing().Keys(0, 1)).SealName(lcfs.FID{}, e.Name))
			}
			row.Edits = []*wire.Edit{{Kind: uint32(e.Kind), Machine: uint64(e.Machine), Order: e.Order,
				Time: e.Time.UnixNano(), Ino: uint64(e.Ino), IsDir: e.IsDir, OnlyTimes: e.OnlyTimes}}
			page.Rows = append(page.Rows, row)
		}
		return page, nil
	})
}

func (m master) FindCreators(_ context.Context, inos ...lcfs.Ino) ([]uint64, error) {
	return answerRequest(m.now, "creator", nil, func() (found []uint64, _ error) {
		for _, ino := range inos {
			found = append(found, uint64(findCreator(ino)))
		}
		return found, nil
	})
}

func (m master) ListMachines(context.Context) ([]*wire.Machine, error) {
	return answerRequest(m.now, "machines", nil, func() (all []*wire.Machine, _ error) {
		for id, name := range machines {
			all = append(all, &wire.Machine{Id: uint64(id), Label: name})
		}
		return all, nil
	})
}

func (m master) FlushMounts(context.Context) (*wire.MountsFlushed, error) {
	return answerRequest(m.now, "flush", nil, func() (*wire.MountsFlushed, error) { return nil, nil })
}
