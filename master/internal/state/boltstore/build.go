package boltstore

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"syscall"

	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
)

// Builder creates a store from rows in key order. It writes each page once, sequentially, which
// takes a third of the processor time of transactions. One goroutine uses it, and ends with Finish
// or Abandon.
type Builder struct {
	f        *os.File
	pageSize int
	next     uint64   // id of the next page
	levels   []*level // the leaves first
	out      []byte   // the last pages before next, not written yet
	spare    []byte   // the pages before out, in use until their write reports on written
	written  chan error
	sum      uint64
	sums     pageSums
	ending   bool // the last page of each level is being written
}

// level holds the page that is being filled on one level of the tree.
type level struct {
	page
	first []byte // key
}

const buildAhead = 1 << 20 // bytes that are written at once

// NewBuilder creates or truncates the file.
func NewBuilder(path string) (*Builder, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	b := &Builder{f: f, pageSize: os.Getpagesize(), levels: []*level{{}}, next: 2,
		written: make(chan error, 1)}
	b.written <- nil
	b.out = make([]byte, 2*b.pageSize, 2*buildAhead) // two headers come last
	return b, b.writePage(&page{}, pageFree)
}

// Put adds a row. Its key must be greater than all earlier keys.
func (b *Builder) Put(key, val []byte) error {
	b.sum += RowSum(key, val)
	l := b.levels[0]
	if err := b.ensureRoom(0, len(key)+len(val)); err != nil {
		return err
	}
	if l.len() == 0 {
		l.first = append(l.first[:0], key...)
	}
	l.addRow(0, key, val)
	return nil
}

// ensureRoom starts a new page on level i if the current one has no room for more bytes.
//
// bbolt panics when it deletes rows below a branch with only one child. So each page gets two
// elements, and the last child of a level joins the current page, even if the page overflows.
func (b *Builder) ensureRoom(i, more int) error {
	l := b.levels[i]
	if l.len() < 2 || b.ending || l.size()+pageElement+more <= int(fill*float64(b.pageSize)) {
		return nil
	}
	return b.finishPage(i)
}

// finishPage writes the page of level i, links it into the level above, and starts a new page.
func (b *Builder) finishPage(i int) error {
	l, id, flags := b.levels[i], b.next, uint16(pageBranch)
	if i == 0 {
		flags = pageLeaf
	}
	if err := b.writePage(&l.page, flags); err != nil {
		return err
	}
	if i+1 == len(b.levels) {
		b.levels = append(b.levels, &level{})
	}
	if err := b.ensureRoom(i+1, len(l.first)); err != nil {
		return err
	}
	above := b.levels[i+1]
	if above.len() == 0 {
		above.first = append(above.first[:0], l.first...)
	}
	above.addChild(l.first, id)
	l.elements, l.data = l.elements[:0], l.data[:0]
	return nil
}

func (b *Builder) writePage(p *page, flags uint16) error {
	from := len(b.out)
	b.out = p.appendTo(b.out, b.next, flags, b.pageSize)
	pages := (len(b.out) - from + b.pageSize - 1) / b.pageSize
	b.out = append(b.out, make([]byte, from+pages*b.pageSize-len(b.out))...)
	b.sums.byPage = append(b.sums.byPage, make([]uint32, int(b.next)+pages-len(b.sums.byPage))...)
	if flags != pageFree {
		b.sums.byPage[b.next] = sumPage(readPage(b.out[from:]))
	}
	b.next += uint64(pages)
	if len(b.out) < buildAhead {
		return nil
	}
	return b.flush()
}

// flush starts to write the collected pages. It returns the error of the previous write.
func (b *Builder) flush() error {
	err := <-b.written
	out, at := b.out, int64(b.next)*int64(b.pageSize)-int64(len(b.out))
	b.out, b.spare = b.spare[:0], out
	go func() { // Finish and Abandon wait for it
		_, err := b.f.WriteAt(out, at)
		b.written <- err
	}()
	return err
}

// Finish writes the remaining pages and the headers, syncs the file, and closes it.
func (b *Builder) Finish() error {
	root, err := b.writeTopPages()
	b.sums.root = root
	if err = errors.Join(err, <-b.written); err == nil {
		err = b.writeHeaders(root)
	}
	if err == nil {
		err = b.f.Sync()
	}
	return errors.Join(err, b.f.Close())
}

// writeTopPages writes the last page of each level, and the page that names the buckets.
func (b *Builder) writeTopPages() (root uint64, err error) {
	b.ending = true
	for i := 0; i+1 < len(b.levels) || b.levels[i].len() > 1 || i == 0; i++ { // finishPage adds levels
		if err := b.finishPage(i); err != nil {
			return 0, err
		}
	}
	rows := native.Uint64(b.levels[len(b.levels)-1].elements[8:])
	sum, buckets := &page{}, &page{}
	sum.addRow(0, sumName, be.AppendUint64(nil, b.sum))
	buckets.addRow(ofBucket, bucketName, native.AppendUint64(native.AppendUint64(nil, rows), 0))
	buckets.addRow(ofBucket, sumName, sum.appendTo(make([]byte, 16), 0, pageLeaf, b.pageSize)) // an inline bucket
	root = b.next
	return root, errors.Join(b.writePage(buckets, pageLeaf), b.flush())
}

func (b *Builder) writeHeaders(root uint64) error {
	for tx := range uint64(2) {
		h := header{pageSize: uint32(b.pageSize), root: root, free: 2, pages: b.next, tx: tx}
		if _, err := b.f.WriteAt(h.appendTo(nil), int64(tx)*int64(b.pageSize)); err != nil {
			return err
		}
	}
	return nil
}

// OpenStore opens the finished file, which may have a new name. It reads no rows: the store gets
// the checksums of the pages as the Builder made them.
func (b *Builder) OpenStore(path string) (*Store, error) { return openWithSums(path, b.sums) }

// Abandon closes the unfinished file.
func (b *Builder) Abandon() {
	<-b.written
	_ = b.f.Close()
}

// NewSuffix ends the name of a file that is to replace a store. A crash may leave that file behind.
const NewSuffix = ".new"

// openRebuilt replaces the store by a new file with the same rows, and opens that file. If the disk
// has no room for it, openRebuilt returns the old store: commands may then free space.
func (s *Store) openRebuilt(path string) (*Store, error) {
	b, err := s.replaceFile(path)
	if err != nil {
		_ = os.Remove(path + NewSuffix) // there may be none
		if lcfs.KindOf(err) != lcfs.NoSpace {
			return nil, errors.Join(err, s.Close())
		}
		s.needsRebuild = true
		return s, nil
	}
	if err := errors.Join(disk.SyncDir(filepath.Dir(path)), s.Close()); err != nil {
		return nil, err
	}
	return b.OpenStore(path)
}

// NeedsRebuild reports whether Open had no room to rebuild the file. A Write may then panic.
func (s *Store) NeedsRebuild() bool { return s.needsRebuild }

// replaceFile gives path to a copy of the store, and returns the copy's Builder. After an error,
// path is unchanged.
func (s *Store) replaceFile(path string) (*Builder, error) {
	var old syscall.Stat_t
	if err := syscall.Stat(path, &old); err != nil {
		return nil, err
	}
	b, err := NewBuilder(path + NewSuffix)
	if err != nil {
		return nil, err
	}
	if err := s.copyRows(b); err != nil {
		b.Abandon()
		return nil, err
	}
	if err := b.Finish(); err != nil {
		return nil, err
	}
	if int(old.Uid) != os.Geteuid() { // root has started the master of a service
		if err := os.Chown(path+NewSuffix, int(old.Uid), int(old.Gid)); err != nil {
			return nil, err
		}
	}
	return b, os.Rename(path+NewSuffix, path)
}

// copyRows puts all current rows into b.
func (s *Store) copyRows(b *Builder) error {
	v, err := s.Read()
	if err != nil {
		return err
	}
	defer v.Release()
	damage := CatchDamage(func() {
		for c := v.Seek(nil); err == nil; c.Next() {
			key, val := c.Row()
			if key == nil {
				return
			}
			err = b.Put(key, val)
		}
	})
	return cmp.Or(damage, err)
}
