package undo

import (
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// file is the state of an inode. The zero file does not exist.
type file struct {
	ino         uint64
	content     string // "/", "|", ">TARGET", or "=" with the words, the size and a checksum
	permissions string // mode, owner and extended attributes
	mtime       int64  // only of a regular file
	names       string // all of them, each with its directory's inode
	ctime       int64
}

func (f file) isDir() bool     { return f.content == "/" }
func (f file) isRegular() bool { return strings.HasPrefix(f.content, "=") }

// word is the mark that a write leaves in a file. No two writes have the same one.
var word = regexp.MustCompile(`<[a-z]+\d+>`)

// facet is a part of a file that has its own author.
type facet func(file) string

func getContent(f file) string     { return f.content }
func getPermissions(f file) string { return f.permissions }
func getNames(f file) string       { return f.names }
func getMtime(f file) string       { return fmt.Sprint(f.mtime) }

// tree is a directory with all that lies below it. The path of the directory itself is ".".
type tree struct {
	at     map[string]file
	inodes map[uint64]file
	paths  []string // sorted
}

var asideName = regexp.MustCompile(asideMark.String() + `(/|$)`)

func isBelow(p, top string) bool { return top == "." || strings.HasPrefix(p+"/", top+"/") }
func isAside(p string) bool      { return asideName.MatchString(p) }

// nameAt returns the last part of a path as file.names has it.
func (t tree) nameAt(p string) string {
	return fmt.Sprintf("/%d/%s/", t.at[path.Dir(p)].ino, path.Base(p))
}

// listPaths returns the paths at and below top that any of the trees has, and that are not set
// aside.
func listPaths(top string, trees ...tree) (paths []string) {
	for _, t := range trees {
		paths = append(paths, t.paths...)
	}
	slices.Sort(paths)
	return slices.DeleteFunc(slices.Compact(paths), func(p string) bool { return !isBelow(p, top) || isAside(p) })
}

// readTree reads a directory. It takes the inodes with an unchanged ctime from known.
func (m *team) readTree(top string, known tree) tree {
	t := tree{at: map[string]file{}, inodes: map[uint64]file{}}
	for queue := []string{"."}; len(queue) > 0; queue = queue[1:] {
		p := queue[0]
		f := m.readFile(path.Join(top, p), known)
		if t.at[p] = f; f.isDir() {
			entries, err := os.ReadDir(path.Join(top, p))
			m.must(err)
			for _, e := range entries {
				if e.Name() != logDir {
					queue = append(queue, path.Join(p, e.Name()))
				}
			}
		}
	}
	t.paths = slices.Sorted(maps.Keys(t.at))
	names := map[uint64][]string{}
	for p, f := range t.at {
		names[f.ino] = append(names[f.ino], t.nameAt(p))
	}
	for p, f := range t.at {
		f.names = strings.Join(slices.Sorted(slices.Values(names[f.ino])), "")
		t.at[p], t.inodes[f.ino] = f, f
	}
	return t
}

func (m *team) readFile(name string, known tree) file {
	var st unix.Stat_t
	m.must(unix.Lstat(name, &st))
	const ownBits = 1<<48 - 1 // the others name a snapshot
	f := file{ino: st.Ino & ownBits, ctime: st.Ctim.Nano()}
	if old := known.inodes[f.ino]; old.ctime == f.ctime {
		return old
	}
	switch st.Mode & unix.S_IFMT {
	case unix.S_IFDIR:
		f.content = "/"
	case unix.S_IFIFO:
		f.content = "|"
	case unix.S_IFLNK:
		target, err := os.Readlink(name)
		m.must(err)
		f.content = ">" + target
	default:
		b, err := os.ReadFile(name)
		m.must(err)
		f.content, f.mtime = "=", st.Mtim.Nano()
		if len(b) > 0 {
			f.content += fmt.Sprintf("%s%d,%08x", strings.Join(word.FindAllString(string(b), -1), ""), len(b),
				crc32.ChecksumIEEE(b))
		}
	}
	f.permissions = fmt.Sprintf("%o,%d:%d", st.Mode&0o7777, st.Uid, st.Gid)
	buffer := make([]byte, 1024)
	n, err := unix.Llistxattr(name, buffer)
	m.must(err)
	for _, key := range slices.Sorted(strings.FieldsSeq(strings.ReplaceAll(string(buffer[:n]), "\x00", " "))) {
		n, err := unix.Lgetxattr(name, key, buffer)
		m.must(err)
		f.permissions += fmt.Sprintf(",%s=%08x", key[strings.LastIndexAny(key, "._")+1:], crc32.ChecksumIEEE(buffer[:n]))
	}
	return f
}

// describe returns all that a restored file has in common with its source.
func (f file) describe() string {
	if f.ino == 0 {
		return "nothing"
	}
	return fmt.Sprintf("%s %s @%d", f.content, f.permissions, f.mtime)
}

func (t tree) String() (s string) {
	for _, p := range t.paths {
		s += fmt.Sprintf("\n    %s: #%x %s", p, t.at[p].ino, t.at[p].describe())
	}
	return s
}

// The authors that are no members.
const (
	byBase    = "base"
	byCommand = "lcfs"
)

// step is the tree after a change. Its author has made all differences from the step before.
type step struct {
	tree
	author string
}

// model holds the steps since the base, which is the first one. It knows nothing of lcfs's edits.
type model []step

func (m model) last() tree { return m[len(m)-1].tree }

// findAuthor returns the author of the last change of an inode's facet.
func (m model) findAuthor(ino uint64, of facet) string {
	i := len(m) - 1
	for i > 0 && of(m[i].inodes[ino]) == of(m[i-1].inodes[ino]) {
		i--
	}
	return m[i].author
}

// listOccupants returns the inodes that have had the last name of a path, in a directory that is an
// occupant of the path before that name.
func (m model) listOccupants(p string) map[uint64]bool {
	if p == "." {
		return map[uint64]bool{m[0].at[p].ino: true}
	}
	dirs, found := m.listOccupants(path.Dir(p)), map[uint64]bool{}
	for _, s := range m {
		for other, f := range s.at {
			if path.Base(other) == path.Base(p) && dirs[s.at[path.Dir(other)].ino] {
				found[f.ino] = true
			}
		}
	}
	return found
}

func isInnocent(author string) bool { return author != "laptop" && author != byCommand }

// listInnocentValues returns the values that the base, alice and bob have given to a facet of the
// occupants of a path, with the last author of each.
func (m model) listInnocentValues(p string, of facet) map[string]string {
	values := map[string]string{}
	occupants := m.listOccupants(p)
	for i, s := range m {
		for ino := range occupants {
			if value := of(s.inodes[ino]); i == 0 || isInnocent(s.author) && value != of(m[i-1].inodes[ino]) {
				values[value] = s.author
			}
		}
	}
	return values
}

// hasLaterAuthor reports whether alice or bob has changed one of the facets at a path since the
// base, or a name on the way there.
func (m model) hasLaterAuthor(p string, facets ...facet) bool {
	for _, of := range append(facets, getNames) {
		for _, author := range m.listInnocentValues(p, of) {
			if author != byBase {
				return true
			}
		}
	}
	return p != "." && m.hasLaterAuthor(path.Dir(p))
}
