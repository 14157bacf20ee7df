package unsent

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/platform"
	"lcfs/pkg/seal"
	"lcfs/pkg/wait"
)

const (
	tmpSuffix     = ".tmp"
	problemSuffix = ".problem"
	maxProblem    = 1000 // bytes that List reads of a problem

	// DiskPatience is how long a mount waits for the local disk.
	DiskPatience = 10 * time.Second
)

// ErrDiskHangs is the error of AwaitDisk after DiskPatience.
var ErrDiskHangs = errors.New("the disk does not answer")

// AwaitDisk calls use, and waits for its result for DiskPatience at most.
func AwaitDisk(use func() error) error {
	done := make(chan error, 1)
	go func() { done <- use() }()
	late, watch := wait.After(DiskPatience)
	defer watch.Stop()
	select {
	case err := <-done:
		return err
	case <-late:
		return ErrDiskHangs
	}
}

// Keys is the part of a keys.Ring that a Dir uses.
type Keys interface {
	Write(domain uint32) (epoch uint32)
	Keys(domain, epoch uint32) (*seal.Keys, error)
}

// Dir is a directory of unsent changes, as the mounts of one volume see it.
type Dir struct {
	Path   string
	Disk   disk.FS
	Volume lcfs.VolumeID
	Keys   Keys
}

// File is a file of unsent changes that this process has locked.
type File struct {
	Path string
	dir  *Dir
	file disk.File
}

// lock locks a file. A disk in memory has no locks.
func (f *File) lock(mode platform.LockMode) error {
	if file, ok := f.file.(platform.Descriptor); ok {
		return platform.Lock(file, mode)
	}
	return nil
}

// Write durably writes incidents to a new file, and returns it locked. It stops when ctx ends.
func (d *Dir) Write(ctx context.Context, incidents []Incident) (f *File, err error) {
	if err := d.Disk.MkdirAll(d.Path); err != nil {
		return nil, err
	}
	id := lcfs.NewFID()
	path := filepath.Join(d.Path, id.String())
	f = &File{dir: d, Path: path + tmpSuffix}
	if f.file, err = d.Disk.OpenFile(f.Path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600); err != nil {
		return nil, err
	}
	_ = f.lock(0) // without locks, another mount may save the changes too early
	w := d.beginFile(ctx, io.NewOffsetWriter(f.file, 0), id)
	writeList(w, incidents, w.writeIncident)
	if err = w.finish(); err == nil {
		err = f.file.Sync()
	}
	if err == nil {
		err = d.Disk.Rename(f.Path, path)
	}
	if err == nil {
		f.Path, err = path, d.Disk.SyncDir(d.Path)
	}
	if err != nil {
		_ = f.Remove() // otherwise the next mount does
		return nil, err
	}
	return f, nil
}

// ListPaths returns the paths of the files that may have unsent changes.
func (d *Dir) ListPaths() (paths []string, err error) {
	names, err := d.Disk.ReadDir(d.Path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	for _, name := range names {
		if !strings.HasSuffix(name, problemSuffix) {
			paths = append(paths, filepath.Join(d.Path, name))
		}
	}
	return paths, err
}

// Claim locks and reads a file. It returns no File and no error if the file is gone, is incomplete,
// or belongs to a running mount.
func (d *Dir) Claim(path string) (f *File, incidents []Incident, err error) {
	f = &File{dir: d, Path: path}
	if f.file, err = d.Disk.OpenFile(path, os.O_RDWR, 0); err != nil { // NFS needs that for the lock
		f.file, err = d.Disk.OpenFile(path, os.O_RDONLY, 0)
	}
	if err != nil {
		return nil, nil, ignoreMissing(err)
	}
	unfinished := strings.HasSuffix(path, tmpSuffix)
	size, err := f.file.Size()
	// A writer locks its file before the first byte. The last owner may have removed the file.
	if err != nil || unfinished && size == 0 || f.lock(platform.NoWait) == platform.ErrLocked || f.isGone() {
		f.Release()
		return nil, nil, err
	}
	content, err := d.readContent(io.NewSectionReader(f.file, 0, 1<<62))
	if err == nil {
		incidents, err = parseIncidents(content)
	}
	switch {
	case err == nil:
		return f, incidents, nil
	case unfinished && lcfs.KindOf(err) == lcfs.Corrupt:
		return nil, nil, f.Remove()
	}
	f.Release()
	return nil, nil, err
}

func (f *File) isGone() bool {
	paths, err := f.dir.ListPaths()
	return err == nil && !slices.Contains(paths, f.Path)
}

func ignoreMissing(err error) error {
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}

// Release leaves the file to other mounts. f may be nil.
func (f *File) Release() {
	if f == nil {
		return
	}
	if file, ok := f.file.(platform.Descriptor); ok {
		_ = platform.Unlock(file) // a child process may have a copy of the descriptor
	}
	_ = f.file.Close() // the file is synced, or is not needed
}

// Remove durably removes the file, and releases it. f may be nil.
func (f *File) Remove() error {
	if f == nil {
		return nil
	}
	defer f.Release()
	d := f.dir
	_ = d.Disk.Remove(f.Path + problemSuffix) // most files have none
	return errors.Join(ignoreMissing(d.Disk.Remove(f.Path)), d.Disk.SyncDir(d.Path))
}

// NoteProblem records why the file at path is not saved yet. The text must have no file names of
// the volume. The caller also logs it, so NoteProblem ignores errors of the disk.
func (d *Dir) NoteProblem(path, text string) {
	if f, err := d.Disk.OpenFile(path+problemSuffix, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600); err == nil {
		_, _ = f.WriteAt([]byte(text[:min(len(text), maxProblem)]), 0)
		_ = f.Close()
	}
}

// Summary holds the facts about a file of unsent changes that need no key.
type Summary struct {
	Path    string    `json:"path"`
	Size    int64     `json:"size"` // bytes
	Written time.Time `json:"written"`
	Problem string    `json:"problem"` // why the last try has not saved the changes; "" = no try has failed
}

// List describes the files of unsent changes in a directory, which need not exist.
func List(dir string) (list []Summary, err error) {
	paths, err := (&Dir{Path: dir, Disk: disk.OS{}}).ListPaths()
	for _, path := range paths {
		info, failed := os.Stat(path)
		err = cmp.Or(err, ignoreMissing(failed))                                       // a mount may have just saved it
		if failed == nil && (info.Size() > 0 || !strings.HasSuffix(path, tmpSuffix)) { // as in Claim
			problem, _ := os.ReadFile(path + problemSuffix) // most files have none
			list = append(list, Summary{path, info.Size(), info.ModTime().UTC(),
				string(problem[:min(len(problem), maxProblem)])})
		}
	}
	return list, err
}
