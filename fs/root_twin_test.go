package fs

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"lcfs/test/harness/memnet"
)

// twinRoot is what Root and os.Root have in common, with files of type F.
type twinRoot[F twinFile] interface {
	OpenFile(string, int, fs.FileMode) (F, error)
	ReadFile(string) ([]byte, error)
	WriteFile(string, []byte, fs.FileMode) error
	Stat(string) (fs.FileInfo, error)
	Lstat(string) (fs.FileInfo, error)
	Readlink(string) (string, error)
	Mkdir(string, fs.FileMode) error
	MkdirAll(string, fs.FileMode) error
	Remove(string) error
	RemoveAll(string) error
	Rename(string, string) error
	Symlink(string, string) error
	Chmod(string, fs.FileMode) error
	Chtimes(string, time.Time, time.Time) error
	FS() fs.FS
}

type twinFile interface {
	fs.File
	io.WriteSeeker
	io.ReaderAt
	io.WriterAt
	Truncate(int64) error
}

// A twin makes random calls, and describes their results.
type twin[F twinFile] struct {
	*rand.Rand
	root  twinRoot[F]
	files []F
}

// TestRootTwin makes the same calls in a Root and in an os.Root. The seed is fixed unless -seed is
// given, as the two may differ: os.Root follows only 8 links.
func TestRootTwin(t *testing.T) { memnet.Run(t, testRootTwin) }

func testRootTwin(t *testing.T) {
	chosen := uint64(1)
	flag.Visit(func(f *flag.Flag) {
		if f.Name == "seed" {
			chosen = *seed
		}
	})
	cfg := newConfig(t)
	local, err := os.OpenRoot(t.TempDir())
	must(t, err)
	defer local.Close()
	ours := &twin[*Handle]{Rand: rand.New(rand.NewPCG(chosen, 0)), root: openRoot(t, cfg)}
	theirs := &twin[*os.File]{Rand: rand.New(rand.NewPCG(chosen, 0)), root: local}
	defer ours.closeFiles(0)
	defer theirs.closeFiles(0)
	must(t, errors.Join(ours.root.Chmod(".", 0o700), local.Chmod(".", 0o700)))
	for i := range 10 * *steps {
		if i == 9**steps {
			ours.root = openRoot(t, cfg) // a second session, with an empty cache
			ours.closeFiles(0)
			theirs.closeFiles(0)
		}
		if got, want := ours.callRoot()+ours.callFile(), theirs.callRoot()+theirs.callFile(); got != want {
			t.Fatalf("-seed %d, step %d:\ngot  %s\nwant %s\nin %s", chosen, i, got, want, theirs.describeAll())
		}
	}
}

func (w *twin[F]) closeFiles(keep int) {
	for ; len(w.files) > keep; w.files = w.files[1:] {
		w.files[0].Close()
	}
}

// choosePath ends no path in "..", which os.Root turns into the name of that directory.
func (w *twin[F]) choosePath() (path string) {
	for range w.IntN(5) / 2 {
		path += []string{"a/", "b/", "c/", "a//", "./", "../", "b/../"}[w.IntN(7)]
	}
	path += string("abcd"[w.IntN(4)])
	return path + map[int]string{0: "/", 1: "/", 2: "/.", 3: strings.Repeat("n", 255)}[w.IntN(40)]
}

func (w *twin[F]) chooseBytes() []byte {
	return bytes.Repeat(fmt.Append(nil, w.Uint32()), 1+w.IntN(1<<w.IntN(14)))
}

func (w *twin[F]) callRoot() string {
	r, p, q, perm := w.root, w.choosePath(), w.choosePath(), 0o700|fs.FileMode(w.IntN(0o100))
	calls := []func() string{
		func() string { return "ReadFile" + describeResult(r.ReadFile(p)) },
		func() string { return describeResult("WriteFile", r.WriteFile(p, w.chooseBytes(), perm)) },
		func() string { return "Stat" + describeResult(r.Stat(p)) },
		func() string { return "Lstat" + describeResult(r.Lstat(p)) },
		func() string { return "Readlink" + describeResult(r.Readlink(p)) },
		func() string { return describeResult("Mkdir", r.Mkdir(p, perm)) },
		func() string { return describeResult("MkdirAll", r.MkdirAll(p, perm)) },
		func() string { return describeResult("Remove", r.Remove(p)) },
		func() string { return describeResult("RemoveAll", r.RemoveAll(p)) },
		func() string { // Linux and os.Root rank several faults of one call in their own order
			if strings.ContainsAny(p+q, "n") || strings.HasSuffix(p, ".") || strings.HasSuffix(q, ".") {
				return ""
			}
			return describeResult("Rename", r.Rename(p, q))
		},
		func() string { return describeResult("Symlink", r.Symlink(strings.TrimRight(q, "n."), p)) },
		func() string { return describeResult("Chmod", r.Chmod(p, perm|fs.ModeSticky)) },
		func() string {
			if err := r.Chtimes(p, time.Time{}, time.Unix(w.Int64N(1e9), 0)); err != nil {
				return describeResult("Chtimes", err)
			}
			info, err := r.Stat(p)
			return describeResult(info.ModTime(), err)
		},
		func() string {
			flag := w.IntN(3) | w.Int()&(os.O_CREATE|os.O_APPEND) | w.Int()&w.Int()&(os.O_EXCL|os.O_TRUNC)
			f, err := r.OpenFile(p, flag, perm)
			if err == nil {
				if info, _ := f.Stat(); info.IsDir() {
					return describeResult("Close", f.Close())
				}
				w.files = append(w.files, f)
				w.closeFiles(3)
			}
			return describeResult(fmt.Sprintf("OpenFile %#x", flag), err)
		},
		w.describeAll,
	}
	return p + " " + q + " " + calls[w.IntN(len(calls))]()
}

func (w *twin[F]) callFile() string {
	if len(w.files) == 0 || w.IntN(2) == 0 {
		return ""
	}
	f, b, off := w.files[w.IntN(len(w.files))], w.chooseBytes(), w.Int64N(1<<w.IntN(18))-1
	calls := []func() string{
		func() string { return "Read" + describeResult(f.Read(b)) },
		func() string { return "ReadAt" + describeResult(f.ReadAt(b, off)) },
		func() string { return "Write" + describeResult(f.Write(b)) },
		func() string { return "WriteAt" + describeResult(f.WriteAt(b, off)) },
		func() string { return "Seek" + describeResult(f.Seek(off, w.IntN(3))) },
		func() string { return "Stat" + describeResult(f.Stat()) },
		func() string { return describeResult("Truncate", f.Truncate(off)) },
	}
	return calls[w.IntN(len(calls))]() + describeResult(b, nil)
}

func (w *twin[F]) describeAll() (all string) {
	err := fs.WalkDir(w.root.FS(), ".", func(path string, e fs.DirEntry, err error) error {
		all += "\n" + path + describeResult(e.Info()) + describeResult(w.root.Readlink(path))
		return err
	})
	return describeResult(all, err)
}

func describeResult(result any, err error) string {
	switch v := result.(type) {
	case []byte:
		result = crc32.ChecksumIEEE(v)
	case fs.FileInfo:
		if result = v.Mode(); !v.IsDir() {
			result = fmt.Sprint(v.Name(), v.Mode(), v.Size())
		}
	}
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		err = errno
	} else if err != nil && err != io.EOF {
		err = syscall.EINVAL // package os exports no error for a bad argument or an escape
	}
	return fmt.Sprintf(" (%v, %v) ", result, err)
}
