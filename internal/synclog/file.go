package synclog

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
)

// Names in the master's directory.
const (
	File = "sync-log"
	// AcceptFile exists if a person has accepted the damage of File.
	AcceptFile = "sync-log-accept-loss"
)

// Config says where a Log has its file.
type Config struct {
	Disk disk.FS
	Dir  string
	// Mark durably sets or removes the directory's mark. IsMarked is the state of the mark at Open.
	Mark     func(isInUse bool) error
	IsMarked bool
	Log      *slog.Logger // nil = none
}

func (c *Config) path(name string) string { return filepath.Join(c.Dir, name) }

// readRing reads the marked file. It syncs the file first: the previous process may have died
// between a write and its sync, and a power cut must not bring ended records back.
func (c *Config) readRing() (ringContent, error) {
	f, err := c.Disk.OpenFile(c.path(File), os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return ringContent{isDamaged: true}, nil
	} else if err != nil {
		return ringContent{}, lcfs.E("read the sync log", lcfs.KindOf(err), err)
	}
	defer f.Close()
	if err := f.Sync(); err != nil {
		return ringContent{}, lcfs.E("read the sync log", lcfs.KindOf(err), err)
	}
	ring := make([]byte, ringSize)
	readPages(f, ring)
	return parseRing(ring), nil
}

// readPages fills ring with all pages that can be read.
func readPages(f io.ReaderAt, ring []byte) {
	if n, _ := f.ReadAt(ring, 0); n == len(ring) {
		return
	}
	for at := 0; at < len(ring); at += pageSize {
		_, _ = f.ReadAt(ring[at:at+pageSize], int64(at)) // zeros count as damage
	}
}

// createFile returns a durable, blank ring. With all its blocks written, a record changes no
// metadata of the disk's filesystem.
func (c *Config) createFile() (disk.File, error) {
	f, err := c.Disk.OpenFile(c.path(File), os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	blank := bytes.Repeat(blankSector, 1<<20/disk.SectorSize)
	err = f.Preallocate(ringSize) // also turns copy-on-write off
	for at := 0; err == nil && at < ringSize; at += len(blank) {
		_, err = f.WriteAt(blank, int64(at))
	}
	if err == nil {
		err = cmp.Or(f.Sync(), c.Disk.SyncDir(c.Dir))
	}
	if err != nil {
		return nil, errors.Join(err, f.Close(), c.Disk.Remove(c.path(File)))
	}
	return f, nil
}

// removeFiles removes the files of a directory without the mark. A file that stays does no harm.
func (c *Config) removeFiles() {
	_ = c.Disk.Remove(c.path(File))
	_ = c.Disk.Remove(c.path(AcceptFile))
}

// CheckDamage is called when records that count may be missing. It returns an error of Kind
// Corrupt, unless a person has accepted the loss.
func (l *Log) CheckDamage() error {
	names, _ := l.cfg.Disk.ReadDir(l.cfg.Dir) // without them, nothing is accepted
	if slices.Contains(names, AcceptFile) {
		l.cfg.Log.Error("the sync log is damaged; only its intact records are replayed", "file", l.cfg.path(File))
		return nil
	}
	return lcfs.Errorf("replay the sync log", lcfs.Corrupt,
		"%s is damaged, so synced writes of the last seconds before the crash may be lost", l.cfg.path(File)).
		WithRemedy("to go on without them, create the empty file %s and mount again; then check your databases",
			l.cfg.path(AcceptFile))
}
