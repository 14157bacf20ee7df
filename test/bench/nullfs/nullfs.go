package main

import (
	"math"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// nullFS answers the kernel's requests. nullFS is safe for concurrent use.
type nullFS struct {
	fuse.RawFileSystem // answers what is not here with ENOSYS
	*tree
	timeout time.Duration
	zeros   []byte
}

func newNullFS(timeout time.Duration) *nullFS {
	return &nullFS{RawFileSystem: fuse.NewDefaultRawFileSystem(), tree: newTree(), timeout: timeout,
		zeros: make([]byte, maxWrite)}
}

func (f *nullFS) String() string { return "nullfs" }

// replyWithEntry hands an inode to the kernel, which holds a reference from then on. The caller
// holds mu for writing.
func (f *nullFS) replyWithEntry(n *node, out *fuse.EntryOut) fuse.Status {
	n.lookups++
	out.NodeId, out.Generation, out.Attr = n.attr.Ino, 1, n.attr
	out.SetEntryTimeout(f.timeout)
	out.SetAttrTimeout(f.timeout)
	return fuse.OK
}

func (f *nullFS) Lookup(_ <-chan struct{}, h *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	f.mu.Lock()
	defer f.mu.Unlock()
	n := f.nodes[h.NodeId].children[name]
	if n == nil {
		return fuse.ENOENT
	}
	return f.replyWithEntry(n, out)
}

func (f *nullFS) Forget(id, lookups uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if n := f.nodes[id]; n != nil {
		f.dropLookups(n, lookups)
	}
}

func (f *nullFS) GetAttr(_ <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	f.mu.RLock()
	defer f.mu.RUnlock()
	out.Attr = f.nodes[in.NodeId].attr
	out.SetTimeout(f.timeout)
	return fuse.OK
}

func (f *nullFS) SetAttr(_ <-chan struct{}, in *fuse.SetAttrIn, out *fuse.AttrOut) fuse.Status {
	f.mu.Lock()
	defer f.mu.Unlock()
	a := &f.nodes[in.NodeId].attr
	if mode, ok := in.GetMode(); ok {
		a.Mode = a.Mode&unix.S_IFMT | mode
	}
	if uid, ok := in.GetUID(); ok {
		a.Uid = uid
	}
	if gid, ok := in.GetGID(); ok {
		a.Gid = gid
	}
	now := time.Now()
	if size, ok := in.GetSize(); ok {
		a.Size, a.Blocks = size, (size+511)/512
		a.SetTimes(nil, &now, nil)
	}
	if t, ok := in.GetATime(); ok {
		a.SetTimes(&t, nil, nil)
	}
	if t, ok := in.GetMTime(); ok {
		a.SetTimes(nil, &t, nil)
	}
	a.SetTimes(nil, nil, &now)
	out.Attr = *a
	out.SetTimeout(f.timeout)
	return fuse.OK
}

// createInode answers every request that makes an inode.
func (f *nullFS) createInode(h *fuse.InHeader, name string, mode uint32, out *fuse.EntryOut) (*node, fuse.Status) {
	f.mu.Lock()
	defer f.mu.Unlock()
	dir := f.nodes[h.NodeId]
	if dir.children[name] != nil {
		return nil, fuse.Status(unix.EEXIST)
	}
	n := f.addInode(mode, h.Owner)
	f.addName(dir, name, n)
	return n, f.replyWithEntry(n, out)
}

func (f *nullFS) Mknod(_ <-chan struct{}, in *fuse.MknodIn, name string, out *fuse.EntryOut) fuse.Status {
	_, status := f.createInode(&in.InHeader, name, in.Mode, out)
	return status
}

func (f *nullFS) Mkdir(_ <-chan struct{}, in *fuse.MkdirIn, name string, out *fuse.EntryOut) fuse.Status {
	_, status := f.createInode(&in.InHeader, name, in.Mode&0o7777|unix.S_IFDIR, out)
	return status
}

func (f *nullFS) Create(_ <-chan struct{}, in *fuse.CreateIn, name string, out *fuse.CreateOut) fuse.Status {
	out.OpenFlags = fuse.FOPEN_KEEP_CACHE
	_, status := f.createInode(&in.InHeader, name, in.Mode&0o7777|unix.S_IFREG, &out.EntryOut)
	return status
}

func (f *nullFS) Symlink(_ <-chan struct{}, h *fuse.InHeader, target, name string, out *fuse.EntryOut) fuse.Status {
	n, status := f.createInode(h, name, unix.S_IFLNK|0o777, out)
	if status.Ok() {
		f.mu.Lock()
		defer f.mu.Unlock()
		n.target, n.attr.Size = target, uint64(len(target))
		out.Attr = n.attr
	}
	return status
}

func (f *nullFS) Readlink(_ <-chan struct{}, h *fuse.InHeader) ([]byte, fuse.Status) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return []byte(f.nodes[h.NodeId].target), fuse.OK
}

func (f *nullFS) Link(_ <-chan struct{}, in *fuse.LinkIn, name string, out *fuse.EntryOut) fuse.Status {
	f.mu.Lock()
	defer f.mu.Unlock()
	dir, n := f.nodes[in.NodeId], f.nodes[in.Oldnodeid]
	if dir.children[name] != nil {
		return fuse.Status(unix.EEXIST)
	}
	n.attr.Nlink++
	f.addName(dir, name, n)
	return f.replyWithEntry(n, out)
}

func (f *nullFS) Unlink(_ <-chan struct{}, h *fuse.InHeader, name string) fuse.Status {
	return f.removeEntry(h, name)
}

func (f *nullFS) Rmdir(_ <-chan struct{}, h *fuse.InHeader, name string) fuse.Status {
	return f.removeEntry(h, name)
}

func (f *nullFS) removeEntry(h *fuse.InHeader, name string) fuse.Status {
	f.mu.Lock()
	defer f.mu.Unlock()
	dir := f.nodes[h.NodeId]
	n := dir.children[name]
	if n == nil {
		return fuse.ENOENT
	}
	if len(n.children) > 0 {
		return fuse.Status(unix.ENOTEMPTY)
	}
	f.removeName(dir, name)
	return fuse.OK
}

func (f *nullFS) Rename(_ <-chan struct{}, in *fuse.RenameIn, oldName, newName string) fuse.Status {
	f.mu.Lock()
	defer f.mu.Unlock()
	from, to := f.nodes[in.NodeId], f.nodes[in.Newdir]
	n, replaced := from.children[oldName], to.children[newName]
	switch {
	case in.Flags != 0:
		return fuse.EINVAL
	case n == nil:
		return fuse.ENOENT
	case n == replaced:
		return fuse.OK
	case replaced != nil && len(replaced.children) > 0:
		return fuse.Status(unix.ENOTEMPTY)
	case replaced != nil:
		f.removeName(to, newName)
	}
	delete(from.children, oldName)
	if n.isDir() {
		from.attr.Nlink--
	}
	updateTimes(from)
	f.addName(to, newName, n)
	return fuse.OK
}

func (f *nullFS) Open(_ <-chan struct{}, _ *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	out.OpenFlags = fuse.FOPEN_KEEP_CACHE
	return fuse.OK
}

func (f *nullFS) Read(_ <-chan struct{}, in *fuse.ReadIn, _ []byte) (fuse.ReadResult, fuse.Status) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	size := f.nodes[in.NodeId].attr.Size
	n := min(uint64(in.Size), size-min(in.Offset, size))
	return fuse.ReadResultData(f.zeros[:n]), fuse.OK
}

func (f *nullFS) Write(_ <-chan struct{}, in *fuse.WriteIn, data []byte) (uint32, fuse.Status) {
	f.mu.Lock()
	defer f.mu.Unlock()
	n := f.nodes[in.NodeId]
	n.attr.Size = max(n.attr.Size, in.Offset+uint64(len(data)))
	n.attr.Blocks = (n.attr.Size + 511) / 512
	updateTimes(n)
	return uint32(len(data)), fuse.OK
}

func (f *nullFS) Flush(<-chan struct{}, *fuse.FlushIn) fuse.Status { return fuse.OK }

func (f *nullFS) Fsync(<-chan struct{}, *fuse.FsyncIn) fuse.Status { return fuse.OK }

func (f *nullFS) FsyncDir(<-chan struct{}, *fuse.FsyncIn) fuse.Status { return fuse.OK }

func (f *nullFS) OpenDir(_ <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	f.mu.Lock()
	defer f.mu.Unlock()
	out.Fh = f.openListing(f.nodes[in.NodeId])
	return fuse.OK
}

func (f *nullFS) ReleaseDir(in *fuse.ReleaseIn) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.dirs, in.Fh)
}

func (f *nullFS) ReadDir(_ <-chan struct{}, in *fuse.ReadIn, out *fuse.DirEntryList) fuse.Status {
	f.mu.RLock()
	defer f.mu.RUnlock()
	list := f.dirs[in.Fh]
	for _, e := range list[min(in.Offset, uint64(len(list))):] {
		if !out.AddDirEntry(fuse.DirEntry{Name: e.name, Ino: e.node.attr.Ino, Mode: e.node.attr.Mode}) {
			break
		}
	}
	return fuse.OK
}

func (f *nullFS) ReadDirPlus(_ <-chan struct{}, in *fuse.ReadIn, out *fuse.DirEntryList) fuse.Status {
	f.mu.Lock()
	defer f.mu.Unlock()
	list := f.dirs[in.Fh]
	for i := min(in.Offset, uint64(len(list))); i < uint64(len(list)); i++ {
		e := list[i]
		entryOut := out.AddDirLookupEntry(fuse.DirEntry{Name: e.name, Ino: e.node.attr.Ino, Mode: e.node.attr.Mode})
		if entryOut == nil {
			break
		}
		if i >= 2 && e.node.attr.Nlink > 0 { // the kernel takes no reference for . and ..
			f.replyWithEntry(e.node, entryOut)
		}
	}
	return fuse.OK
}

func (f *nullFS) GetXAttr(<-chan struct{}, *fuse.InHeader, string, []byte) (uint32, fuse.Status) {
	return 0, fuse.ENODATA
}

func (f *nullFS) ListXAttr(<-chan struct{}, *fuse.InHeader, []byte) (uint32, fuse.Status) {
	return 0, fuse.OK
}

func (f *nullFS) StatFs(_ <-chan struct{}, _ *fuse.InHeader, out *fuse.StatfsOut) fuse.Status {
	out.Bsize, out.Frsize, out.NameLen = 4096, 4096, 255
	out.Blocks, out.Bfree, out.Bavail = 1<<30, 1<<30, 1<<30
	out.Files, out.Ffree = math.MaxInt32, math.MaxInt32
	return fuse.OK
}
