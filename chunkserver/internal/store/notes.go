package store

import (
	"bytes"
	"cmp"
	"errors"
	"io/fs"
	"os"
	"time"

	osdisk "lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
)

const (
	// slowNote is how long SaveNote waits for the other disks, once one disk has the note.
	slowNote = time.Second

	pulseNote = "pulse" // no process reads it: see watchDisk
	pulsePace = time.Minute
)

var errNoWrites = errors.New("the disk takes no writes")

// SaveNote writes a small file to the top of each working disk, and succeeds if one disk has it. A
// disk that lacks the note gets it as soon as it takes writes again. The caller must not change
// content afterwards.
func (s *Store) SaveNote(name string, content []byte) error {
	s.notes.Store(name, content)
	results := make(chan error, len(s.disks))
	for _, d := range s.disks {
		s.done.Go(func() { results <- s.writeNote(d, name) })
	}
	late := time.NewTimer(s.cfg.Patience)
	defer late.Stop()
	var failures error
	isSaved := false
	for waiting := len(s.disks); waiting > 0; waiting-- {
		select {
		case err := <-results:
			if err == nil && !isSaved {
				isSaved = true
				late.Reset(slowNote)
			}
			failures = errors.Join(failures, err)
		case <-late.C:
			failures, waiting = errors.Join(failures, errNoWrites, errHangs), 0
		}
	}
	if isSaved {
		return nil
	}
	return lcfs.E("write "+name, lcfs.KindOf(failures), failures)
}

// writeNote gives a disk the newest content of a note. The error wraps errNoWrites if the disk is
// sick or full.
func (s *Store) writeNote(d *disk, name string) error {
	if d.failed.Load() || d.isHanging() {
		return errNoWrites
	}
	defer s.beginDiskWait(d)()
	d.noting.Lock()
	defer d.noting.Unlock()
	newest, _ := s.notes.Load(name)
	content := newest.([]byte)
	if saved, ok := d.notes[name]; ok && bytes.Equal(saved, content) {
		return nil
	}
	delete(d.notes, name) // a failed write may leave either content
	err := d.checkIdentity()
	if err == nil {
		err = d.replaceNote(name, content)
	}
	if s.noteWriteResult(d, err) == nil {
		d.notes[name] = content
		return nil
	}
	if classifyDiskError(err) == full || d.describeProblem() != "" {
		return errors.Join(errNoWrites, err)
	}
	return err
}

// replaceNote replaces a file. A full disk has no room for a second file, so a note that fits into
// one sector is then written over the old one.
func (d *disk) replaceNote(name string, content []byte) error {
	const sector = 512
	noRoom := replaceFile(d.path("tmp"), d.dir, name, content, time.Time{})
	if classifyDiskError(noRoom) != full || len(content) > sector {
		return noRoom
	}
	f, err := os.OpenFile(d.path(name), os.O_WRONLY, 0)
	if err != nil {
		return noRoom
	}
	defer f.Close()
	if _, err := f.WriteAt(content, 0); err != nil {
		return err
	}
	return errors.Join(f.Truncate(int64(len(content))), f.Sync())
}

// writeLackingNotes repeats the writes of notes that a disk has missed.
func (s *Store) writeLackingNotes(d *disk) {
	for name := range s.notes.Range {
		_ = s.writeNote(d, name.(string)) // the disk's health has counted the error
	}
}

// readNotes returns the content of a note on each disk that has it, and the first error of the
// other disks.
func (s *Store) readNotes(name string) (contents [][]byte, first error) {
	for _, d := range s.disks {
		if _, isUnusable := s.cfg.Unusable[d.dir]; isUnusable {
			continue
		}
		b, err := osdisk.ReadSmall(d.path(name))
		if err == nil {
			contents = append(contents, b)
		} else if !errors.Is(err, fs.ErrNotExist) {
			first = cmp.Or[error](first, lcfs.E("open disk", lcfs.KindOf(err), err))
		}
	}
	return contents, first
}

// ListWorkingDisks returns the directories of the disks that neither have failed nor hang.
func (s *Store) ListWorkingDisks() (dirs []string) {
	for _, c := range s.listCandidates() {
		dirs = append(dirs, c.dir)
	}
	return dirs
}
