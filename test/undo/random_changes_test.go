package undo

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/fs"
	"lcfs/test/cluster"
)

const oddName = "-\xff\x1b '*\n"

var names = []string{"a", "a", "a", "b", "b", "b", "c", "c", "d.txt", longName, oddName}

func choose[T any](h *history, list ...T) T { return list[h.IntN(len(list))] }

// choosePath returns a name in a directory, which may be free. No link leads there.
func (h *history) choosePath() string {
	p := "."
	if h.IntN(2) == 0 {
		p = h.chooseFile(file.isDir)
	}
	return path.Join(p, choose(h, names...))
}

// chooseFile returns the path of a file that fits, or else ".". It prefers files that are set
// aside.
func (h *history) chooseFile(fits func(file) bool) string {
	now := h.last()
	list := slices.DeleteFunc(slices.Clone(now.paths), func(p string) bool { return p == "." || !fits(now.at[p]) })
	if slices.ContainsFunc(list, isAside) && h.IntN(3) > 0 {
		list = slices.DeleteFunc(list, func(p string) bool { return !isAside(p) })
	}
	if len(list) == 0 {
		return "."
	}
	return choose(h, list...)
}

func isAny(file) bool      { return true }
func isNoDir(f file) bool  { return !f.isDir() }
func isNoLink(f file) bool { return !strings.HasPrefix(f.content, ">") }

// change is one try of a member to change the tree.
type change struct {
	*history
	member string
	word   string
	said   []string // the verb and its arguments, for the log
}

// verbs has the kinds of changes, with their weights.
var verbs = []struct {
	name   string
	weight int
	try    func(*change) error
}{
	{"create", 5, func(c *change) error { return c.write(c.anyPath(), os.O_CREATE|os.O_TRUNC, c.putBytes) }},
	{"put", 3, func(c *change) error { return c.write(c.oldPath(file.isRegular), os.O_TRUNC, c.putBytes) }},
	{"patch", 1, func(c *change) error { return c.write(c.oldPath(file.isRegular), 0, c.putWord) }},
	{"append", 2, func(c *change) error { return c.write(c.oldPath(file.isRegular), os.O_APPEND, c.putWord) }},
	{"copy", 1, (*change).copyFile},
	{"copy-defragmented", 2, (*change).copyDefragmented},
	{"save", 2, func(c *change) error { return c.save(c.oldPath(isNoDir), c.putBytes) }},
	{"sed-i", 1, func(c *change) error { return c.filter("") }},
	{"gzip", 1, func(c *change) error { return c.filter(".gz") }},
	{"mkdir", 4, func(c *change) error { return os.Mkdir(c.anyPath(), 0o755) }},
	{"mkfifo", 1, func(c *change) error { return unix.Mkfifo(c.anyPath(), 0o644) }},
	{"symlink", 2, (*change).makeSymlink},
	{"ln", 2, func(c *change) error { return os.Link(c.oldPath(isNoDir), c.anyPath()) }},
	{"mv", 5, func(c *change) error { return unix.Rename(c.oldPath(isAny), c.anyPath()) }},
	{"swap", 2, func(c *change) error {
		return unix.Renameat2(unix.AT_FDCWD, c.oldPath(isAny), unix.AT_FDCWD, c.oldPath(isAny), unix.RENAME_EXCHANGE)
	}},
	{"rm", 3, func(c *change) error { return os.RemoveAll(c.oldPath(isAny)) }},
	{"chmod", 2, func(c *change) error {
		name, mode := c.oldPath(isNoLink), choose[uint32](c.history, 0o500, 0o600, 0o640, 0o700, 0o777, 0o2775, 0o4755)
		c.note(fmt.Sprintf("%o", mode))
		return unix.Chmod(name, mode)
	}},
	{"chown", 1, func(c *change) error { return os.Lchown(c.oldPath(isAny), 1000+c.IntN(2), 1000+c.IntN(2)) }},
	{"setfacl", 1, (*change).setAccessList},
	{"setfattr", 1, func(c *change) error { return c.setAttribute(c.oldPath(isNoLink), "user.note", []byte(c.word)) }},
	{"touch", 2, func(c *change) error {
		at := choose(c.history, unix.Timespec{Nsec: unix.UTIME_NOW}, unix.Timespec{Sec: 9}, unix.Timespec{Sec: 1 << 32})
		c.note(fmt.Sprint("@", at.Sec))
		return unix.UtimesNanoAt(unix.AT_FDCWD, c.oldPath(isAny), []unix.Timespec{at, at}, unix.AT_SYMLINK_NOFOLLOW)
	}},
	{"keep-open", 1, (*change).keepOpen},
	{"append-to-open", 1, (*change).appendToOpen},
}

// refusals are the errors of changes that do not fit the tree.
var refusals = []error{unix.ENOENT, unix.EEXIST, unix.EISDIR, unix.ENOTDIR, unix.ENOTEMPTY, unix.EINVAL, unix.ENODATA,
	unix.ENAMETOOLONG, unix.EPERM, unix.EACCES}

// makeChanges tries n changes, each by one of the members, and takes some snapshots between them.
func (h *history) makeChanges(n int, members ...string) {
	var weighted []int
	for i, v := range verbs {
		weighted = append(weighted, slices.Repeat([]int{i}, v.weight)...)
	}
	if h.base != "" && h.IntN(2) == 0 { // few kinds hide one another less
		weighted = []int{choose(h, weighted...), choose(h, weighted...), choose(h, weighted...)}
	}
	for range n {
		verb := verbs[choose(h, weighted...)]
		h.tryChange(choose(h, members...), verb.name, verb.try)
		if h.base != "" && h.IntN(14) == 0 {
			h.addSnapshot()
		}
	}
}

// makeDamage is makeChanges, and often begins with changes of laptop that 'ls' does not show.
func (h *history) makeDamage(members ...string) {
	for range choose(h, 0, 2, 3) {
		h.tryChange("laptop", "copy-defragmented", (*change).copyDefragmented)
	}
	if h.IntN(2) == 0 {
		h.tryChange("laptop", "setfacl", (*change).setAccessList)
	}
	h.makeChanges(1+h.IntN(choose(h, 4, 20, 20)), members...)
}

func (h *history) tryChange(member, verb string, try func(*change) error) {
	h.tries++
	c := &change{h, member, fmt.Sprintf("<%s%d>", member, h.tries), []string{verb}}
	if err := try(c); err == nil {
		h.logf("%s: %s", member, strings.Join(c.said, " "))
	} else if !slices.ContainsFunc(refusals, func(e error) bool { return errors.Is(err, e) }) {
		h.Fatal(member, c.said, err)
	}
	h.model = append(h.model, step{h.readTree(h.locate(member, "."), h.last()), member})
}

func (c *change) note(s string) string {
	c.said = append(c.said, s)
	return s
}

func (c *change) anyPath() string { return c.locate(c.member, c.note(c.choosePath())) }

// oldPath returns the path of a file that fits. If there is none, the path leads nowhere.
func (c *change) oldPath(fits func(file) bool) string {
	if p := c.chooseFile(fits); p != "." {
		return c.locate(c.member, c.note(p))
	}
	return c.locate(c.member, "missing/file")
}

// write opens a regular file for fill. It may give an old file its times back.
func (c *change) write(name string, flags int, fill func(*os.File) error) error {
	var was unix.Stat_t
	exists := unix.Lstat(name, &was) == nil
	if exists && was.Mode&unix.S_IFMT != unix.S_IFREG {
		return unix.EEXIST
	}
	f, err := os.OpenFile(name, os.O_WRONLY|flags, 0o644)
	if err != nil {
		return err
	}
	restores := exists && (strings.HasPrefix(c.said[0], "copy") || c.IntN(5) == 0)
	if err = fill(f); err == nil && restores {
		c.note("(times restored)")
		err = unix.UtimesNano(name, []unix.Timespec{was.Atim, was.Mtim})
	}
	return cmp.Or(err, f.Close())
}

func (c *change) putWord(f *os.File) error {
	_, err := f.WriteString(c.note(c.word))
	return err
}

// putBytes fills an empty file.
func (c *change) putBytes(f *os.File) (err error) {
	switch c.note(choose(c.history, "short", "short", "short", "long", "long", "sparse", "empty")) {
	case "empty":
		return nil
	case "long":
		_, err = f.Write(make([]byte, 40_000))
	case "sparse":
		err = f.Truncate(200_000)
	}
	return cmp.Or(err, c.putWord(f))
}

// save replaces a file by a new one, as an editor does.
func (c *change) save(name string, fill func(*os.File) error) error {
	draft := path.Join(path.Dir(name), "draft")
	err := c.write(draft, os.O_CREATE, fill)
	if err == nil {
		if err = unix.Rename(draft, name); err != nil {
			c.must(os.Remove(draft))
		}
	}
	return err
}

// filter replaces a file by a new one with its bytes and a further word, and with a longer name.
func (c *change) filter(suffix string) error {
	name := c.oldPath(file.isRegular)
	old, err := os.ReadFile(name)
	if err == nil {
		err = c.save(name+suffix, func(f *os.File) error {
			_, err := f.Write(old)
			return cmp.Or(err, c.putWord(f))
		})
	}
	if err == nil && suffix != "" {
		err = os.Remove(name)
	}
	return err
}

func copyRange(from *os.File, offset int64, to *os.File, n int64) error {
	_, err := unix.CopyFileRange(int(from.Fd()), &offset, int(to.Fd()), nil, int(n), 0)
	return err
}

func (c *change) copyFile() error {
	from, err := os.Open(c.oldPath(file.isRegular))
	if err != nil {
		return err
	}
	defer from.Close()
	return c.write(c.anyPath(), os.O_CREATE, func(f *os.File) error { return copyRange(from, 0, f, 1<<20) })
}

// copyDefragmented overwrites a file, and keeps its size and its times. On laptop, the new bytes
// lie in a chunk that the mount fills for its own upkeep.
func (c *change) copyDefragmented() error {
	if c.member != "laptop" {
		return unix.ENOENT
	}
	// Under write leases on both files, the copy and the times arrive in one commit.
	c.must(os.Chtimes(c.defragmented.Name(), time.Unix(9, 0), time.Unix(9, 0)))
	return c.write(c.oldPath(file.isRegular), 0, func(f *os.File) error {
		info, err := f.Stat()
		c.must(err)
		return copyRange(c.defragmented, int64(c.tries)*100, f, min(info.Size(), 100_000))
	})
}

// logDir holds the defragmented file. It is no part of any tree.
const logDir = "logs"

// makeDefragmented returns a file that laptop's mount has just defragmented.
func (m *team) makeDefragmented() *os.File {
	const writes = 300 // enough for the mount to begin
	m.must(os.MkdirAll(m.path("laptop", logDir+"/own"), 0o755))
	f, err := os.Create(m.path("laptop", logDir+"/own/log"))
	m.must(err)
	piece := make([]byte, 512)
	for n := range uint64(writes) {
		random := rand.New(rand.NewPCG(n, 0))
		for i := range piece {
			piece[i] = byte(128 + random.IntN(128)) // no part of a word
		}
		_, err := f.Write(piece)
		m.must(cmp.Or(err, f.Sync()))
	}
	m.must(os.Chtimes(f.Name(), time.Unix(9, 0), time.Unix(9, 0))) // the mount waits for a file to rest
	cluster.Wait(m, "the file to be defragmented", func() error {
		var info fs.Info
		m.must(json.Unmarshal([]byte(m.MustRun(m, "info", "--json", f.Name())), &info))
		if len(info.Extents) > writes/10 {
			return fmt.Errorf("it has %d extents", len(info.Extents))
		}
		return nil
	})
	return f
}

// makeSymlink makes a link, or gives one another target. No target lies outside the tree.
func (c *change) makeSymlink() error {
	name := c.anyPath()
	if _, err := os.Readlink(name); err == nil {
		c.must(os.Remove(name))
	}
	return os.Symlink(c.note(choose(c.history, "a", "b", "c", c.word)), name)
}

// setAccessList admits a group to a file, or to the future files of a directory.
func (c *change) setAccessList() error {
	const owner, group, namedGroup, mask, others = 1, 4, 8, 16, 32
	list := binary.LittleEndian.AppendUint32(nil, 2)
	for _, e := range [][2]uint32{{owner, 7}, {group, 5}, {namedGroup, 5}, {mask, 5}, {others, 5}} {
		list = binary.LittleEndian.AppendUint32(list, e[0]|e[1]<<16)
		list = binary.LittleEndian.AppendUint32(list, uint32(4000+c.tries))
	}
	if c.IntN(3) == 0 {
		return c.setAttribute(c.oldPath(file.isDir), c.note("system.posix_acl_default"), list)
	}
	return c.setAttribute(c.oldPath(isNoLink), "system.posix_acl_access", list)
}

func (c *change) setAttribute(name, key string, value []byte) error {
	if _, err := unix.Lgetxattr(name, key, nil); err == nil && c.IntN(2) == 0 {
		c.note("(removed)")
		return unix.Lremovexattr(name, key)
	}
	return unix.Lsetxattr(name, key, value, 0)
}

// openFile is a file that a member keeps open until the end of the history.
type openFile struct {
	*os.File
	member string
	ino    uint64
}

func (c *change) keepOpen() error {
	f, err := os.OpenFile(c.oldPath(file.isRegular), os.O_WRONLY|os.O_APPEND, 0)
	if err == nil {
		c.open = append(c.open, openFile{f, c.member, c.last().at[c.said[1]].ino})
	}
	return err
}

func (c *change) appendToOpen() error {
	for _, f := range c.open {
		if f.member == c.member && c.last().inodes[f.ino].ino != 0 {
			c.note(fmt.Sprintf("#%x", f.ino))
			return c.putWord(f.File)
		}
	}
	return unix.ENOENT
}

func (h *history) isOpen(ino uint64) bool {
	return slices.ContainsFunc(h.open, func(f openFile) bool { return f.ino == ino })
}
