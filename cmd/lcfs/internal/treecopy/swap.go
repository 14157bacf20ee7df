package treecopy

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"lcfs/pkg/lcfs"
)

// Swap replaces a directory by a copy of it, in one step. The copy has a hidden name until then,
// and afterwards the old directory has that name. A lock file lies beside them, as for a Draft. It
// holds the inode number of the copy, so that the next Swap can tell the two apart after a kill.
type Swap struct {
	Hidden  string // the name under which the caller creates the directory for the copy
	Resumed bool   // an earlier Swap of this directory has not ended
	draft   Draft
}

// truncateName leaves room for an ending, within the 255 bytes that a name can have.
func truncateName(name string) string { return strings.ToValidUTF8(name[:min(len(name), 200)], "") }

func (d *Dir) newSwap(name string) *Swap {
	hidden := "." + truncateName(name) + ".converting"
	return &Swap{Hidden: hidden, draft: Draft{dir: d, as: name, mark: hidden + ".lock"}}
}

// Swapping reports whether a Swap of name has begun and not ended.
func (d *Dir) Swapping(name string) bool {
	st, err := d.stat(d.newSwap(name).draft.mark)
	return err == nil && st != nil
}

// Swap begins to replace the directory name. If another process does so, Swap waits for that
// process, and calls waiting once. The caller calls Clear first, and End last.
func (d *Dir) Swap(ctx context.Context, name string, waiting func()) (*Swap, error) {
	s := d.newSwap(name)
	first, err := s.draft.lockMark(ctx, waiting)
	if err != nil {
		return nil, err
	}
	// the lock file says which directory Clear may remove, so no other user may have written it
	var st unix.Stat_t
	if err = unix.Fstat(int(s.draft.lock.Fd()), &st); err == nil &&
		(int(st.Uid) != os.Geteuid() || st.Mode&(unix.S_IFMT|0o022) != unix.S_IFREG || st.Nlink != 1) {
		err = lcfs.WithRemedy(errors.New("the file is not this user's own"),
			"let its owner finish the conversion, or remove it")
	}
	if err != nil {
		s.draft.lock.Close()
		return nil, d.pathError("lock", s.draft.mark, err)
	}
	s.Resumed = !first
	return s, nil
}

func encodeInodeNote(ino uint64) []byte { return fmt.Appendf(nil, "%020d\n", ino) }

// Fill copies the directory's content and attributes into Hidden. Hidden must be a new directory of
// mode 0700, with the inode number ino. Like Copier.Copy, Fill returns only an error of the top.
func (s *Swap) Fill(ctx context.Context, c *Copier, ino uint64) error {
	d, lock := s.draft.dir, s.draft.lock
	from, err := d.statExisting(s.draft.as)
	if err != nil {
		return err
	}
	to, err := d.openExpectedDir(s.Hidden, &unix.Stat_t{Dev: from.Dev, Ino: ino})
	if err != nil {
		return err
	}
	defer to.Close()
	if _, err = lock.WriteAt(encodeInodeNote(ino), 0); err == nil {
		err = lock.Sync()
	}
	if err != nil {
		return err
	}
	return c.copyDirContent(ctx, sourceFile{dir: d, name: s.draft.as, Stat_t: from, exact: c.Exact}, to, true)
}

// Exchange gives the copy the directory's name, and the directory the name Hidden.
func (s *Swap) Exchange() error {
	d := s.draft.dir
	fd := d.Fd()
	return d.pathError("replace", s.draft.as, unix.Renameat2(fd, s.Hidden, fd, s.draft.as, unix.RENAME_EXCHANGE))
}

// Clear frees the name Hidden. It removes the copy, or an empty directory. Any other directory may
// be the old one: Clear names it NAME.before, with a number if that is taken, and returns the name.
func (s *Swap) Clear() (kept string, err error) {
	d := s.draft.dir
	st, err := d.stat(s.Hidden)
	if err != nil || st == nil {
		return "", err
	}
	want := encodeInodeNote(st.Ino)
	note := make([]byte, len(want))
	if n, _ := s.draft.lock.ReadAt(note, 0); string(note[:n]) == string(want) {
		return "", d.Remove(s.Hidden)
	}
	fd := d.Fd()
	if unix.Unlinkat(fd, s.Hidden, unix.AT_REMOVEDIR) == nil {
		return "", nil
	}
	for i := 1; ; i++ {
		if kept = truncateName(s.draft.as) + ".before"; i > 1 {
			kept += fmt.Sprint("-", i)
		}
		if err := unix.Renameat2(fd, s.Hidden, fd, kept, unix.RENAME_NOREPLACE); err == nil {
			return kept, nil
		} else if !errors.Is(err, unix.EEXIST) {
			return "", d.pathError("rename", s.Hidden, err)
		}
	}
}

// End releases the lock. The lock file stays if Hidden exists, so that the next Swap is Resumed.
func (s *Swap) End() {
	if st, err := s.draft.dir.stat(s.Hidden); err == nil && st == nil {
		s.draft.unlockMark()
	} else {
		s.draft.lock.Close()
	}
}
