package transfer

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"time"

	"github.com/cespare/xxhash/v2"

	"lcfs/pkg/platform"
)

// maxRereads limits the reads of a file whose names or attributes keep changing.
const maxRereads = 3

var errChanged = errors.New("it has changed while it was read")

// A sourceFile is an open file on either side.
type sourceFile interface {
	fs.File
	io.ReaderAt
	io.Seeker
}

// A watchedFile reads a file, and finds out whether the bytes belong to one version of it.
type watchedFile struct {
	file   sourceFile
	before fs.FileInfo
	ctime  int64 // at the start of the read
	hash   *xxhash.Digest

	needsReread bool // a store through a mapping may change no time
}

func watchFile(f sourceFile) (w *watchedFile, err error) {
	w = &watchedFile{file: f, hash: xxhash.New()}
	w.before, w.ctime, err = w.readTimes()
	if local, isLocal := f.(*os.File); isLocal && err == nil {
		awaitNextTime(w.before.ModTime())
		// only now: a page that gets dirty again must show in the times
		w.needsReread = !platform.WatchMappings(local)
	}
	return w, err
}

// awaitNextTime waits until a disk that keeps whole seconds gives a change another time than this
// one. Otherwise all later copies would skip that change.
func awaitNextTime(modified time.Time) {
	if left := time.Until(modified.Add(coarsestStep)); modified.Nanosecond() == 0 && left <= coarsestStep {
		time.Sleep(left)
	}
}

func (w *watchedFile) readTimes() (info fs.FileInfo, ctime int64, err error) {
	if info, err = w.file.Stat(); err != nil {
		return nil, 0, err
	}
	if local, isLocal := w.file.(*os.File); isLocal {
		return info, platform.ReadCtime(local), nil
	}
	return info, ctimeInVolume(info), nil
}

func (w *watchedFile) Read(p []byte) (int, error) {
	n, err := w.file.Read(p)
	_, _ = w.hash.Write(p[:n]) // never fails
	return n, err
}

// checkUnchanged follows the last Read. A new ctime alone may come from a chmod, a rename or
// another copy that replaces the file, but also from a writer that has set the old time again. A
// second read tells them apart. It also finds the stores that have changed no time.
func (w *watchedFile) checkUnchanged(ctx context.Context, buffer []byte) error {
	first := w.hash.Sum64()
	for rereads := 0; ; rereads++ {
		after, ctime, err := w.readTimes()
		switch {
		case err != nil:
			return err
		case !looksEqual(w.before, after) || w.hash.Sum64() != first:
			return errChanged
		case ctime == w.ctime && !w.needsReread:
			return nil
		case rereads == maxRereads:
			return errChanged
		}
		w.ctime, w.needsReread = ctime, false
		if err := w.reread(ctx, buffer); err != nil {
			return err
		}
	}
}

func (w *watchedFile) rewind() error {
	w.hash.Reset()
	_, err := w.file.Seek(0, io.SeekStart)
	return err
}

func (w *watchedFile) reread(ctx context.Context, buffer []byte) error {
	err := w.rewind()
	for err == nil {
		if err = ctx.Err(); err == nil {
			_, err = w.Read(buffer)
		}
	}
	if err == io.EOF {
		return nil
	}
	return err
}
