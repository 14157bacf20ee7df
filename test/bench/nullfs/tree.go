package main

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// node is an inode. Guarded by the tree's mu.
type node struct {
	attr     fuse.Attr
	parent   *node            // of a directory
	children map[string]*node // of a directory
	target   string           // of a symbolic link
	lookups  uint64           // references that the kernel holds
}

func (n *node) isDir() bool { return n.children != nil }

// tree holds all inodes by their number, which is the kernel's node id.
type tree struct {
	mu    sync.RWMutex
	nodes map[uint64]*node
	last  uint64
	dirs  map[uint64][]entry // listings of open directories, by handle
}

type entry struct {
	name string
	node *node
}

func newTree() *tree {
	t := &tree{nodes: map[uint64]*node{}, dirs: map[uint64][]entry{}}
	root := t.addInode(unix.S_IFDIR|0o755, fuse.Owner{})
	root.parent, root.lookups = root, 1
	return t
}

// addInode makes an inode that has no name yet. The caller holds mu.
func (t *tree) addInode(mode uint32, owner fuse.Owner) *node {
	t.last++
	n := &node{attr: fuse.Attr{Ino: t.last, Mode: mode, Nlink: 1, Owner: owner, Blksize: 4096}}
	if mode&unix.S_IFMT == unix.S_IFDIR {
		n.children = map[string]*node{}
		n.attr.Nlink = 2
	}
	now := time.Now()
	n.attr.SetTimes(&now, &now, &now)
	t.nodes[t.last] = n
	return n
}

// addName gives n a name in dir. The caller holds mu.
func (t *tree) addName(dir *node, name string, n *node) {
	dir.children[name] = n
	if n.isDir() {
		n.parent = dir
		dir.attr.Nlink++
	}
	updateTimes(dir)
}

// removeName takes a name away and forgets an inode without names and references. The caller holds
// mu.
func (t *tree) removeName(dir *node, name string) {
	n := dir.children[name]
	delete(dir.children, name)
	if n.isDir() {
		dir.attr.Nlink--
		n.attr.Nlink = 0
	} else {
		n.attr.Nlink--
	}
	updateTimes(dir)
	t.dropLookups(n, 0)
}

// dropLookups drops references of the kernel. The caller holds mu.
func (t *tree) dropLookups(n *node, lookups uint64) {
	n.lookups -= min(lookups, n.lookups)
	if n.lookups == 0 && n.attr.Nlink == 0 {
		delete(t.nodes, n.attr.Ino)
	}
}

// openListing takes a listing of dir, in the order of its inode numbers. The caller holds mu.
func (t *tree) openListing(dir *node) uint64 {
	list := []entry{{".", dir}, {"..", dir.parent}}
	for name, n := range maps.All(dir.children) {
		list = append(list, entry{name, n})
	}
	slices.SortFunc(list[2:], func(a, b entry) int { return int(a.node.attr.Ino) - int(b.node.attr.Ino) })
	t.last++ // handles and inode numbers share a counter
	t.dirs[t.last] = list
	return t.last
}

func updateTimes(n *node) {
	now := time.Now()
	n.attr.SetTimes(nil, &now, &now)
}
