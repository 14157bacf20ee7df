package transfer

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"time"

	"golang.org/x/text/unicode/norm"
)

const (
	pieceSize = 1 << 20
	// timeStep is the difference up to which two times are equal. Windows keeps steps of 100 ns.
	timeStep     = time.Microsecond
	coarsestStep = 2 * time.Second // on FAT
)

var errSpecial = errors.New("it is neither a file, a directory nor a link")

// copyQueued is a worker.
func (c *copier) copyQueued() {
	var buffer []byte
	for it := range c.queue {
		if c.ctx.Err() != nil {
			continue
		}
		if buffer == nil {
			buffer = make([]byte, pieceSize)
		}
		err := c.copyItem(it, buffer)
		if err == nil && it.resumable != nil {
			c.removeOldDraft(it.resumable)
		}
		c.report(it, err)
	}
}

func (c *copier) copyItem(it item, buffer []byte) error {
	info, err := c.from.stat(it.from, it.typed)
	if err != nil {
		return err
	}
	old, err := c.to.inspect(it)
	switch {
	case err != nil:
		return err
	case old != nil && old.IsDir():
		return errors.New("the target has a directory with this name")
	case old != nil && !old.Mode().IsRegular() && !isLink(old):
		return errors.New("the target has a device, a pipe or a socket with this name")
	case isLink(info):
		return c.copyLink(it, info, old)
	case !info.Mode().IsRegular():
		return errSpecial
	case old != nil && !c.IgnoreTimes && looksEqual(info, old) && c.to.isReadable(it):
		c.Counts.Unchanged.Add(1)
		return nil
	}
	if writes, err := c.admitItem(it, info, old); !writes {
		return err
	}
	return c.copyFile(it, old, buffer)
}

func isLink(info fs.FileInfo) bool { return info.Mode()&fs.ModeSymlink != 0 }

func looksEqual(a, b fs.FileInfo) bool {
	return a.Mode().Type() == b.Mode().Type() && a.Size() == b.Size() && a.ModTime().Sub(b.ModTime()).Abs() < timeStep
}

func (c *copier) newDraft(it item, old fs.FileInfo) draft {
	return draft{item: it, path: path.Join(it.dir.path, c.drafts.next()), old: old}
}

func (c *copier) copyLink(it item, info, old fs.FileInfo) error {
	if c.System == "windows" {
		return errors.New("lcfs copies no symbolic links on Windows")
	}
	link, err := c.from.readLink(it.from)
	if err != nil {
		return err
	}
	if c.fromSystem == "darwin" {
		link = c.composeLink(it, link)
	}
	if old != nil && isLink(old) {
		if is, _ := c.to.Readlink(it.to()); is == link {
			c.Counts.Unchanged.Add(1)
			return nil
		}
	}
	if writes, err := c.admitItem(it, info, old); !writes {
		return err
	}
	d := c.newDraft(it, old)
	d.isLink, d.modified = true, info.ModTime()
	if err := c.to.Symlink(link, d.path); err != nil {
		return err
	}
	_ = c.to.Lchtimes(d.path, time.Time{}, d.modified) // on some disks, a link keeps the time of its copy
	c.handOver(d)
	return nil
}

// composeLink returns the text with which a link of a Mac finds the name of composeName.
func (c *copier) composeLink(it item, link string) string {
	composed := norm.NFC.String(link)
	if composed == link {
		return link
	}
	dir, _ := path.Split(it.from)
	meant, _ := c.from.stat(dir+link, false)
	other, _ := c.from.stat(dir+composed, false)
	if _, err := c.to.Lstat(joinTyped(it.dir.path, link)); err == nil || other != nil && !os.SameFile(meant, other) {
		return link
	}
	return composed
}

func (c *copier) copyFile(it item, old fs.FileInfo, buffer []byte) error {
	in, err := c.from.open(it.from, it.typed)
	if err != nil {
		return err
	}
	defer in.Close()
	source, err := watchFile(in)
	if err != nil {
		return err
	}
	before := source.before
	if before.IsDir() || before.Mode()&(fs.ModeDevice|fs.ModeNamedPipe) != 0 {
		return errChanged
	}
	w, err := c.openDraft(it, old, source, buffer)
	if err != nil {
		return err
	}
	c.Counts.Begun.Add(before.Size() - w.size)
	if err = w.copyBytes(source, buffer); err == nil {
		err = source.checkUnchanged(c.ctx, buffer)
	}
	return w.finish(err)
}

// openDraft resumes the item's old draft, or creates an empty one.
func (c *copier) openDraft(it item, old fs.FileInfo, source *watchedFile, buffer []byte) (*draftWriter, error) {
	if it.resumable != nil {
		if w, err := c.resumeDraft(c.newDraft(it, old), source, buffer); err != errNotResumable {
			return w, err
		}
		if err := source.rewind(); err != nil {
			return nil, err
		}
		c.removeOldDraft(it.resumable) // the new one needs the space
	}
	d := c.newDraft(it, old)
	out, err := c.to.createDraft(d, source.before.Mode().Perm())
	if err != nil {
		return nil, err
	}
	return c.newWriter(d, out, source), nil
}

// skipRefusal drops the error of a disk that keeps no times or no permissions. The copy is complete
// without them.
func (c *copier) skipRefusal(err error) error {
	isRefusal := errors.Is(err, fs.ErrPermission) || errors.Is(err, errors.ErrUnsupported)
	if !isRefusal {
		return err
	}
	c.Counts.Undated.Add(1)
	return nil
}
