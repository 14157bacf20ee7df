package workload

import (
	"errors"
	"io"
	"os"
	"path/filepath"
)

// FS is the filesystem in which a program works. Names are relative to its root. An error is either
// Wrong, or means that the filesystem no longer answers.
type FS interface {
	Mkdir(name string) error
	Rename(from, to string) error
	Remove(name string) error // a file or an empty directory
	// Open creates a missing file if write is set. It can also open a directory.
	Open(name string, write bool) (File, error)
	Read(name string) ([]byte, error)
	// Look reads a directory, if it exists, and everything in it. The content of a directory is
	// nil; the content of an empty file is not nil.
	Look(dir string) (map[string][]byte, error)
}

// Copier is an FS that can copy a file, as cp does.
type Copier interface{ Copy(from, to string) error }

// File is an open file.
type File interface {
	io.WriterAt
	io.Closer
	Sync() error
}

// Dir is the filesystem below a directory, such as a mount point.
type Dir string

func (d Dir) path(name string) string { return filepath.Join(string(d), name) }

func (d Dir) Mkdir(name string) error          { return os.Mkdir(d.path(name), 0o755) }
func (d Dir) Rename(from, to string) error     { return os.Rename(d.path(from), d.path(to)) }
func (d Dir) Remove(name string) error         { return os.Remove(d.path(name)) }
func (d Dir) Read(name string) ([]byte, error) { return os.ReadFile(d.path(name)) }

func (d Dir) Open(name string, write bool) (File, error) {
	if !write {
		return os.Open(d.path(name))
	}
	return os.OpenFile(d.path(name), os.O_CREATE|os.O_WRONLY, 0o644)
}

func (d Dir) Look(dir string) (map[string][]byte, error) {
	found := map[string][]byte{}
	err := filepath.WalkDir(d.path(dir), func(path string, e os.DirEntry, err error) error {
		if errors.Is(err, os.ErrNotExist) && len(found) == 0 {
			return nil
		}
		if err != nil {
			return err
		}
		name, err := filepath.Rel(string(d), path)
		if err == nil && !e.IsDir() {
			found[name], err = os.ReadFile(path)
		} else if err == nil {
			found[name] = nil
		}
		return err
	})
	return found, err
}
