package sharing

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

const (
	mib       = 1 << 20
	smallFile = 4000 // bytes
)

// noise has bytes that no compression shrinks.
var noise = func() []byte {
	b := make([]byte, mib)
	_, _ = rand.Read(b) // never fails
	return b
}()

// makeContent returns size bytes with a label.
func makeContent(label string, size int) []byte {
	b := bytes.Clone(noise[:size])
	labelContent(b, label)
	return b
}

// labelContent replaces the label in each page of the content, so that misplaced bytes show.
func labelContent(content []byte, label string) {
	var field [32]byte
	copy(field[:], label)
	for at := 0; at < len(content); at += 4096 {
		copy(content[at:], field[:])
	}
}

// openFile is os.OpenFile without Go's poller, whose requests a program in C would not cause.
func openFile(path string, flags int) (*os.File, error) {
	for {
		fd, err := unix.Open(path, flags|unix.O_CLOEXEC, 0o644)
		if err == nil {
			return os.NewFile(uintptr(fd), path), nil
		}
		if !errors.Is(err, unix.EINTR) {
			return nil, &fs.PathError{Op: "open", Path: path, Err: err}
		}
	}
}

// writeFile opens a file with O_CREAT and further flags, writes it, and closes it.
func writeFile(path string, flags int, content []byte) error {
	f, err := openFile(path, unix.O_WRONLY|unix.O_CREAT|flags)
	if err != nil {
		return err
	}
	if len(content) > 0 {
		_, err = f.Write(content)
	}
	return cmp.Or(err, f.Close())
}

func createFile(path string, content []byte) error { return writeFile(path, unix.O_EXCL, content) }

// readFile reads with one call, and without the fstat of os.ReadFile. It asks for more than size
// bytes, so that surplus bytes show.
func readFile(path string, size int) ([]byte, error) {
	f, err := openFile(path, unix.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b := make([]byte, size+1)
	n, err := f.Read(b)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return b[:n], err
}

// renameFile is os.Rename without its stat of the new name.
func renameFile(from, to string) error {
	if err := unix.Rename(from, to); err != nil {
		return &os.LinkError{Op: "rename", Old: from, New: to, Err: err}
	}
	return nil
}

// syncPath syncs a file or a directory.
func syncPath(path string) error {
	f, err := openFile(path, unix.O_RDONLY)
	if err != nil {
		return err
	}
	return cmp.Or(f.Sync(), f.Close())
}

// listNames returns the names in a directory, unsorted and without their attributes.
func listNames(dir string) ([]string, error) {
	f, err := openFile(dir, unix.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return f.Readdirnames(0)
}

// listFiles returns the files of a tree, with paths from its top.
func listFiles(top string) (names []string, err error) {
	err = filepath.WalkDir(top, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			names = append(names, path[len(top)+1:])
		}
		return err
	})
	return names, err
}

func checkBytes(path string, got, want []byte) error {
	if !bytes.Equal(got, want) {
		return fmt.Errorf("read %s: got %d bytes that differ from the %d written ones", path, len(got), len(want))
	}
	return nil
}

func checkFile(path string, want []byte) error {
	got, err := readFile(path, len(want))
	if err != nil {
		return err
	}
	return checkBytes(path, got, want)
}

func checkSize(path string, want int) error {
	info, err := os.Stat(path)
	if err == nil && info.Size() != int64(want) {
		return fmt.Errorf("stat %s: the size is %d, not %d", path, info.Size(), want)
	}
	return err
}

func checkAbsent(path string) error {
	_, err := os.Stat(path)
	if err == nil {
		return fmt.Errorf("stat %s: the name still exists", path)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
