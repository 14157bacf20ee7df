package boltstore

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"os"
	"sort"

	"lcfs/pkg/lcfs"
)

// The layout of bbolt's pages, as far as this package uses it. Integers are in the machine's byte
// order.
//
//   - A page begins with its id u64, flags u16, the number of elements u16 and the number of
//     overflow pages u32. The elements follow, and then the keys and values.
//   - An element of a branch is the key's offset from the element u32, the key's length u32 and the
//     child page u64.
//   - An element of a leaf is flags u32, the key's offset u32, the key's length u32 and the value's
//     length u32.
const (
	magic         = 0xED0CDAED
	formatVersion = 2

	pageHead    = 16
	pageElement = 16

	pageBranch = 1
	pageLeaf   = 2
	pageMeta   = 4
	pageFree   = 16 // the free list

	ofBucket = 1 // flag of a leaf's element: the value is the bucket's root u64, and a u64 that is 0
)

var native = binary.NativeEndian

// page collects the elements of a page for writing.
type page struct {
	elements []byte
	data     []byte // keys and values
}

func (p *page) len() int  { return len(p.elements) / pageElement }
func (p *page) size() int { return pageHead + len(p.elements) + len(p.data) }

// addRow adds an element of a leaf.
func (p *page) addRow(flags uint32, key, val []byte) {
	p.elements = native.AppendUint32(p.elements, flags)
	p.elements = native.AppendUint32(p.elements, uint32(len(p.data))) // see append
	p.elements = native.AppendUint32(p.elements, uint32(len(key)))
	p.elements = native.AppendUint32(p.elements, uint32(len(val)))
	p.data = append(append(p.data, key...), val...)
}

// addChild adds an element of a branch.
func (p *page) addChild(key []byte, id uint64) {
	p.elements = native.AppendUint32(p.elements, uint32(len(p.data)))
	p.elements = native.AppendUint32(p.elements, uint32(len(key)))
	p.elements = native.AppendUint64(p.elements, id)
	p.data = append(p.data, key...)
}

// appendTo appends the page to dst, without padding behind the last value.
func (p *page) appendTo(dst []byte, id uint64, flags uint16, pageSize int) []byte {
	dst = native.AppendUint64(dst, id)
	dst = native.AppendUint16(dst, flags)
	dst = native.AppendUint16(dst, uint16(p.len()))
	dst = native.AppendUint32(dst, uint32((p.size()-1)/pageSize))
	from := len(dst)
	dst = append(append(dst, p.elements...), p.data...)
	for at := 0; at < len(p.elements); at += pageElement {
		place := dst[from+at:]
		if flags == pageLeaf {
			place = place[4:]
		}
		native.PutUint32(place, native.Uint32(place)+uint32(len(p.elements)-at))
	}
	return dst
}

// header is the content of pages 0 and 1, bbolt's meta pages. The header with the greater tx is the
// current one.
type header struct {
	pageSize uint32
	root     uint64 // page that names the buckets
	free     uint64 // page of the free list; ^0: there is no list
	pages    uint64 // number of pages that have ever been used
	tx       uint64
}

// appendTo appends the header's page to dst: page head, magic, version, the fields and a checksum.
func (h *header) appendTo(dst []byte) []byte {
	dst = native.AppendUint64(dst, h.tx%2)
	dst = native.AppendUint64(dst, pageMeta)
	from := len(dst)
	for _, v := range [...]uint32{magic, formatVersion, h.pageSize, 0} {
		dst = native.AppendUint32(dst, v)
	}
	for _, v := range [...]uint64{h.root, 0, h.free, h.pages, h.tx} {
		dst = native.AppendUint64(dst, v)
	}
	sum := fnv.New64a()
	_, _ = sum.Write(dst[from:])
	return native.AppendUint64(dst, sum.Sum64())
}

const headerSize = pageHead + 4*4 + 6*8

// readHeader returns the newer of the two valid headers, which bbolt writes in turn. Kind
// VersionMismatch: both name the same unknown format. Kind Corrupt: neither is valid.
func readHeader(f *os.File) (newest header, err error) {
	found := false
	var versions [2]uint32 // of the headers that have the magic
	b := make([]byte, headerSize)
	for i := range int64(2) {
		// The second header is one page behind the first. If the first is damaged, assume this
		// machine's page size.
		at := i * int64(cmp.Or(newest.pageSize, uint32(os.Getpagesize())))
		if _, err := f.ReadAt(b, at); err != nil {
			continue
		}
		if native.Uint32(b[16:]) == magic {
			versions[i] = native.Uint32(b[20:])
		}
		h := header{pageSize: native.Uint32(b[24:]), root: native.Uint64(b[32:]), free: native.Uint64(b[48:]),
			pages: native.Uint64(b[56:]), tx: native.Uint64(b[64:])}
		if string(h.appendTo(nil)) == string(b) && (!found || h.tx > newest.tx) {
			newest, found = h, true
		}
	}
	if v := versions[0]; v == versions[1] && v != 0 && v != formatVersion {
		return newest, lcfs.Errorf("check state", lcfs.VersionMismatch,
			"the file has bbolt's format %d, this lcfs knows %d", v, formatVersion).
			WithRemedy("run the release of lcfs that wrote the file")
	}
	if !found {
		return newest, lcfs.Errorf("check state", lcfs.Corrupt, "no header is whole")
	}
	return newest, nil
}

// diskPage is a page from the disk. Its methods panic if the page is malformed.
type diskPage struct {
	b     []byte
	flags uint16
	count int
	more  uint64 // overflow pages
}

// readPages reads pages.
func (t *tree) readPages(id, pages uint64) []byte {
	b := make([]byte, pages*uint64(t.pageSize))
	if _, err := t.file.ReadAt(b, int64(id)*int64(t.pageSize)); err != nil {
		panic(err)
	}
	t.reads.Add(int64(pages))
	return b
}

// loadPage reads a page of the given kind; kind 0 accepts a branch or a leaf. If the tree has saved
// sums, the page must match its sum.
func (t *tree) loadPage(id uint64, kind uint16) diskPage {
	if id < 2 || id >= t.pages {
		panic(fmt.Sprintf("there is no page %d", id))
	}
	p := t.parsePage(id, t.readPages(id, 1), kind)
	if p.more > 0 {
		p.b = t.readPages(id, 1+p.more)
	}
	if t.hasSavedSums && sumPage(p) != t.sums[id] {
		panic(fmt.Sprintf("page %d differs from its saved sum", id))
	}
	return p
}

func (t *tree) parsePage(id uint64, b []byte, kind uint16) diskPage {
	p := readPage(b)
	isOfTree := p.flags == pageBranch || p.flags == pageLeaf
	isOfKind := isOfTree && (kind == 0 || p.flags == kind)
	isTooLong := p.more > 2*MaxValue/uint64(t.pageSize)+1 || id+p.more >= t.pages // no row is that long
	if p.id() != id || !isOfKind || isTooLong {
		panic(fmt.Sprintf("page %d calls itself %d, with flags %d and %d more", id, p.id(), p.flags, p.more))
	}
	return p
}

// readWholePage returns the page at the start of b, cut off behind its overflow pages.
func readWholePage(b []byte, pageSize int) diskPage {
	p := readPage(b)
	end := (1 + p.more) * uint64(pageSize)
	p.b = b[:end:end]
	return p
}

func readPage(b []byte) diskPage {
	return diskPage{b, native.Uint16(b[8:]), int(native.Uint16(b[10:])), uint64(native.Uint32(b[12:]))}
}

// inlineBucketPage returns the page of an inline bucket, which is part of the bucket's value.
func inlineBucketPage(val []byte) diskPage {
	b := val[16:]
	return diskPage{b: b, flags: native.Uint16(b[8:]), count: int(native.Uint16(b[10:]))}
}

func (p diskPage) id() uint64 { return native.Uint64(p.b) }

func (p diskPage) element(i int) []byte { return p.b[pageHead+i*pageElement:] }

// keyAndValueOffset returns the i-th key, and the offset of its value in the page.
func (p diskPage) keyAndValueOffset(i int) (key []byte, end int) {
	e, at := p.element(i), pageHead+i*pageElement
	if p.flags == pageLeaf {
		e = e[4:]
	}
	at += int(native.Uint32(e))
	end = at + int(native.Uint32(e[4:]))
	return p.b[at:end:end], end
}

func (p diskPage) key(i int) []byte          { key, _ := p.keyAndValueOffset(i); return key }
func (p diskPage) child(i int) uint64        { return native.Uint64(p.element(i)[8:]) }
func (p diskPage) elementFlags(i int) uint32 { return native.Uint32(p.element(i)) }

func (p diskPage) val(i int) []byte {
	_, at := p.keyAndValueOffset(i)
	return p.b[at:][:native.Uint32(p.element(i)[12:])]
}

// usedBytes returns the bytes of a page without the padding behind its last key or value.
func (p diskPage) usedBytes() int {
	if p.count == 0 {
		return pageHead
	}
	_, end := p.keyAndValueOffset(p.count - 1)
	if p.flags == pageBranch {
		return end
	}
	return end + len(p.val(p.count-1))
}

// findElement returns the child of a branch that covers key, or the first row of a leaf whose key
// is not smaller.
func (p diskPage) findElement(key []byte) int {
	if p.flags == pageBranch {
		return sort.Search(p.count-1, func(i int) bool { return bytes.Compare(p.key(i+1), key) > 0 })
	}
	return sort.Search(p.count, func(i int) bool { return bytes.Compare(p.key(i), key) >= 0 })
}

// iterateChildren yields the ids of the pages below a branch. For the page that names the buckets,
// it yields the top page of the rows, unless they are inline.
func (p diskPage) iterateChildren(yield func(id uint64) bool) {
	if p.flags == pageBranch {
		for i := range p.count {
			if !yield(p.child(i)) {
				return
			}
		}
		return
	}
	namesBuckets := p.count > 0 && p.elementFlags(0) == ofBucket
	if namesBuckets && native.Uint64(p.val(0)) != 0 {
		yield(native.Uint64(p.val(0)))
	}
}

// checkedKeys returns all keys of a page. It panics unless they are in order and in [least, end);
// nil is no limit.
func (p diskPage) checkedKeys(least, end []byte) [][]byte {
	keys := make([][]byte, p.count, p.count+1)
	for i := range keys {
		keys[i] = p.key(i)
		if i > 0 && bytes.Compare(keys[i-1], keys[i]) >= 0 || i == 0 && bytes.Compare(least, keys[0]) > 0 ||
			end != nil && bytes.Compare(keys[i], end) >= 0 {
			panic(fmt.Sprintf("page %d: keys are out of order", native.Uint64(p.b)))
		}
	}
	return keys
}
