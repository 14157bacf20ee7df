package edits

import (
	"cmp"
	"context"
	"slices"
	"time"

	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const (
	maxEdits = 1_000_000 // in a List
	maxOnly  = 4096      // inodes in a request
)

// Master is the part of the session that this package needs.
type Master interface {
	ListEdits(context.Context, *wire.ListEdits) (*wire.Edits, error)
	FindCreators(context.Context, ...lcfs.Ino) ([]uint64, error)
	ListMachines(context.Context) ([]*wire.Machine, error)
	FlushMounts(context.Context) (*wire.MountsFlushed, error)
}

// Reader reads the edits of a volume, for one goroutine.
type Reader struct {
	master   Master
	ring     *keys.Ring
	creators map[lcfs.Ino]MachineID // by range of inode numbers
}

// NewReader returns a Reader that opens names with the volume's keys.
func NewReader(m Master, ring *keys.Ring) *Reader {
	return &Reader{master: m, ring: ring, creators: map[lcfs.Ino]MachineID{}}
}

// Flush has the volume's mounts send their pending changes, as far as the mounts answer.
func (r *Reader) Flush(ctx context.Context) error {
	_, err := r.FlushAll(ctx)
	return err
}

// FlushAll is Flush, and returns the mounts that have not answered.
func (r *Reader) FlushAll(ctx context.Context) (*wire.MountsFlushed, error) {
	return r.master.FlushMounts(ctx)
}

// Read returns the edits since a snapshot. With only, it returns just the edits of these inodes'
// content and permissions, and of the names in these directories. Kinds: Stale, the snapshot is
// gone; Limit, there are too many edits.
func (r *Reader) Read(ctx context.Context, since uint64, only ...lcfs.Ino) (List, error) {
	return r.ReadBetween(ctx, since, 0, only...)
}

// ReadBetween is Read up to a later snapshot; 0 is the present.
func (r *Reader) ReadBetween(ctx context.Context, since, until uint64, only ...lcfs.Ino) (List, error) {
	list := List{Forgotten: map[MachineID]int64{}}
	for more := true; more; more = len(only) > 0 {
		q := &wire.ListEdits{Since: since, Until: until}
		for ; len(only) > 0 && len(q.Only) < maxOnly; only = only[1:] {
			q.Only = append(q.Only, uint64(only[0]))
		}
		if err := r.readPages(ctx, q, &list, refuseTooMany); err != nil {
			return List{}, err
		}
	}
	// If a snapshot is freed meanwhile, its edits come again under the previous one.
	slices.SortFunc(list.Edits, func(a, b Edit) int {
		return cmp.Or(compareEdits(a, b), cmp.Compare(a.Snapshot, b.Snapshot))
	})
	list.Edits = slices.CompactFunc(list.Edits, func(a, b Edit) bool { return compareEdits(a, b) == 0 })
	return list, nil
}

func compareEdits(a, b Edit) int {
	return cmp.Or(cmp.Compare(a.Order, b.Order), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Dir, b.Dir),
		cmp.Compare(a.Name, b.Name), cmp.Compare(a.Ino, b.Ino), cmp.Compare(a.Machine, b.Machine))
}

// Scan passes the edits between two snapshots to visit, page by page, in no order and perhaps
// twice. until = 0 is the present. The slice is valid only during the call, and the result has no
// edits.
func (r *Reader) Scan(ctx context.Context, since, until uint64, visit func([]Edit)) (List, error) {
	list := List{Forgotten: map[MachineID]int64{}}
	err := r.readPages(ctx, &wire.ListEdits{Since: since, Until: until}, &list, func(*List) error {
		visit(list.Edits)
		list.Edits = list.Edits[:0]
		return nil
	})
	return list, err
}

func refuseTooMany(list *List) error {
	if len(list.Edits) <= maxEdits {
		return nil
	}
	return lcfs.Errorf("read edits", lcfs.Limit, "the volume has more than %d changes in that time", maxEdits).
		WithRemedy("choose a later time, or use 'lcfs snapshot diff' and 'lcfs restore-files'")
}

// readPages appends to list, and calls added after each page.
func (r *Reader) readPages(ctx context.Context, q *wire.ListEdits, list *List, added func(*List) error) error {
	for {
		page, err := r.master.ListEdits(ctx, q)
		if err != nil {
			return err
		}
		for _, row := range page.GetRows() {
			if list.Edits, err = r.appendRow(list.Edits, row); err != nil {
				return err
			}
		}
		if err := added(list); err != nil {
			return err
		}
		if len(page.GetNext()) == 0 {
			list.First = page.GetFirst()
			for machine, n := range page.GetForgotten() {
				list.Forgotten[MachineID(machine)] = n
			}
			list.Writers = map[MachineID]Writer{}
			for _, w := range page.GetWriters() {
				list.Writers[MachineID(w.Machine)] = Writer{time.Unix(0, w.LastMinute)}
			}
			return nil
		}
		q = &wire.ListEdits{Since: q.Since, Until: q.Until, Only: q.Only, After: page.Next}
	}
}

// appendRow checks a row, and appends its edits. It skips a name that no key opens: the masters
// cannot check names, and one bad name must not hide a machine's other edits.
func (r *Reader) appendRow(all []Edit, row *wire.EditRow) ([]Edit, error) {
	edit, ofName := Edit{Snapshot: row.Snapshot}, len(row.Name) > 0
	if ofName {
		if edit.Dir, edit.Name = lcfs.Ino(row.Ino), r.openName(row); edit.Name == "" {
			return all, nil
		}
	}
	for _, e := range row.Edits {
		if e.Kind > uint32(Link) { // of a later release
			continue
		}
		edit.Kind, edit.Machine, edit.Order = Kind(e.Kind), MachineID(e.Machine), e.Order
		edit.Time, edit.Ino, edit.IsDir = time.Unix(0, e.Time), lcfs.Ino(e.Ino), e.IsDir
		edit.OnlyTimes = e.OnlyTimes && edit.Kind == Content
		if e.Kind == 0 || e.Ino == 0 || row.Ino == 0 || ofName != (edit.Kind >= Unlink) {
			return nil, lcfs.Errorf("read edits", lcfs.Corrupt, "the masters send an invalid edit for inode %d", row.Ino)
		}
		all = append(all, edit)
	}
	return all, nil
}

// openName tries the keys of all epochs, also the retired ones. It returns "" if none fits.
func (r *Reader) openName(row *wire.EditRow) string {
	var dir lcfs.FID
	copy(dir[:], row.Fid)
	all, _ := r.ring.Past().Rows(row.Domain, 1) // an unknown domain has no keys
	for _, key := range all {
		if name, err := key.OpenName(dir, row.Name); err == nil {
			return name
		}
	}
	return ""
}

// FindCreator returns the machine that has created an inode, or 0 if the masters do not know it.
func (r *Reader) FindCreator(ctx context.Context, ino lcfs.Ino) (MachineID, error) {
	number := ino / lcfs.InoRange
	if _, ok := r.creators[number]; !ok {
		found, err := r.master.FindCreators(ctx, ino)
		if err != nil {
			return 0, err
		}
		r.creators[number] = MachineID(found[0])
	}
	return r.creators[number], nil
}

// ListMachines returns the machines that have mounted the volume, also those with removed keys.
func (r *Reader) ListMachines(ctx context.Context) (Machines, error) {
	all, err := r.master.ListMachines(ctx)
	return newMachines(all), err
}
