package crowd

import (
	"maps"
	"slices"
	"strings"
)

// node is what a program knows of a file, a directory or a symbolic link of its own.
type node struct {
	kind   byte
	ino    uint64
	mode   uint32
	links  int // names of a file
	number int // of a file, in its words
	turn   int // how often it was written
	data   []byte
	target string            // of a symbolic link
	attrs  map[string]string // extended attributes
	moved  bool              // a directory that another mount still has in its old place
	mtime  int64             // nanoseconds; 0 if it was not set since the last change
}

// names are a program's own, as paths from the shared directory. Several may have one node.
type names map[string]*node

func (n names) pathsWhere(fits func(path string, n *node) bool) []string {
	var found []string
	for _, path := range slices.Sorted(maps.Keys(n)) {
		if fits(path, n[path]) {
			found = append(found, path)
		}
	}
	return found
}

func (n names) childrenOf(parent string) []string {
	return n.pathsWhere(func(path string, _ *node) bool { return parentOf(path) == parent })
}

func parentOf(path string) string {
	if i := strings.LastIndexByte(path, '/'); i >= 0 {
		return path[:i]
	}
	return ""
}

func isBelow(path, dir string) bool { return strings.HasPrefix(path, dir+"/") }

func (n names) add(path string, to *node) {
	n[path] = to
	to.links++
}

func (n names) remove(path string) {
	if old := n[path]; old != nil {
		old.links--
	}
	delete(n, path)
}

// rename moves what is under a name, and what is below.
func (n names) rename(from, to string) {
	if n[from] == n[to] {
		return // two names of one file stay both, says POSIX
	}
	n.remove(to)
	for _, path := range n.pathsWhere(func(path string, _ *node) bool { return path == from || isBelow(path, from) }) {
		n[to+path[len(from):]] = n[path]
		delete(n, path)
	}
}

func (n names) exchange(a, b string) {
	const aside = "/"
	n.rename(a, aside)
	n.rename(b, a)
	n.rename(aside, b)
}

// countSubdirs counts the directories in one: each is a link to it.
func (n names) countSubdirs(parent string) int {
	return len(n.pathsWhere(func(path string, n *node) bool { return n.kind == dir && parentOf(path) == parent }))
}

// write changes the content from off on.
func (n *node) write(off int, p []byte) {
	if grow := off + len(p) - len(n.data); grow > 0 {
		n.data = append(n.data, make([]byte, grow)...)
	}
	copy(n.data[off:], p)
}

func (n *node) truncate(size int) {
	if size < len(n.data) {
		n.data = slices.Clone(n.data[:size])
	}
	n.data = append(n.data, make([]byte, size-len(n.data))...)
}
