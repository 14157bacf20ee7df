package store

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/internal/diskstall"
	osdisk "lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

// VersionFile marks a directory as a disk. Format writes it last.
const VersionFile = "VERSION"

const (
	versionText  = "lcfs chunkserver 1\n"
	shardVersion = "lcfs chunkserver 2\n" // of a disk that may hold shards
	idFile       = "id"
	fenceFile    = "fence"
	positionFile = "position"
	failedFile   = "failed"
	foreignFile  = "foreign" // marks that some file here belongs to another user: see RanAs
)

var anyVersion = regexp.MustCompile(`^lcfs chunkserver \d+\n`)

// Owner is the chunkserver to which a disk belongs, as the id file records.
type Owner struct {
	CID    lcfs.ClusterID
	Server lcfs.ServerID
}

func (o Owner) text() string {
	return fmt.Sprintf("lcfs://%s/%s/%s\n", o.CID, lcfs.RoleChunkserver, o.Server)
}

// folders lists the subdirectories of a disk.
var folders = []string{"chunks", "tmp", "trash", "quarantine"}

// halfMade lists the names that an interrupted Format or mkfs leaves behind.
var halfMade = []string{"lost+found", "chunks", "tmp", "trash", "quarantine", "masters", idFile, idFile + ".new",
	VersionFile + ".new"}

// Check verifies that dir is a disk of the owner or can become one, and changes nothing. fresh
// means that the directory is empty or missing. Kinds: Exist if the directory has another owner or
// holds other files; VersionMismatch; Corrupt.
func Check(dir string, o Owner) (fresh bool, err error) {
	const op = "open disk"
	fail := func(k lcfs.Kind, why string) (bool, error) { return false, lcfs.Errorf(op, k, "%s %s", dir, why) }
	version, err := os.ReadFile(filepath.Join(dir, VersionFile))
	if errors.Is(err, fs.ErrNotExist) {
		entries, err := os.ReadDir(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return false, lcfs.E(op, lcfs.KindOf(err), err)
		}
		for _, e := range entries {
			if n := e.Name(); !slices.Contains(halfMade, n) && !strings.HasPrefix(n, "identity.pem") &&
				!strings.HasPrefix(n, "masters.tmp-") {
				return fail(lcfs.Exist, fmt.Sprintf("holds other files (%s)", n))
			}
		}
		return true, nil
	} else if err != nil {
		return false, lcfs.E(op, lcfs.KindOf(err), err)
	}
	if string(version) != versionText && string(version) != shardVersion {
		if anyVersion.Match(version) {
			return fail(lcfs.VersionMismatch, fmt.Sprintf("has format %q, this lcfs knows %q",
				strings.TrimSpace(string(version)), strings.TrimSpace(shardVersion)))
		}
		return fail(lcfs.Exist, "is no directory of a chunkserver")
	}
	id, err := os.ReadFile(filepath.Join(dir, idFile))
	if err != nil {
		return false, lcfs.E(op, lcfs.Corrupt, err)
	}
	if string(id) != o.text() {
		return fail(lcfs.Exist, fmt.Sprintf("belongs to %s, not to %s", bytes.TrimSpace(id),
			strings.TrimSpace(o.text())))
	}
	return false, nil
}

// Format makes dir a disk of the owner, unless it is one already. It writes VERSION last, so an
// interrupted Format leaves no disk.
func Format(dir string, o Owner) error {
	const op = "format disk"
	fresh, err := Check(dir, o)
	if err != nil || !fresh {
		return err
	}
	for _, name := range folders {
		if err := os.MkdirAll(filepath.Join(dir, name), 0o700); err != nil {
			return lcfs.E(op, lcfs.KindOf(err), err)
		}
	}
	for _, f := range []struct{ name, text string }{{idFile, o.text()}, {VersionFile, versionText}} {
		if err := replaceFile(filepath.Join(dir, "tmp"), dir, f.name, []byte(f.text), time.Time{}); err != nil {
			return lcfs.E(op, lcfs.KindOf(err), err)
		}
	}
	return nil
}

// replaceFile writes dir/name atomically and durably, through a file in tmp. at is the modification
// time; zero means now.
func replaceFile(tmp, dir, name string, content []byte, at time.Time) error {
	return osdisk.ReplaceBy(tmp, filepath.Join(dir, name), func(f *os.File) error {
		_, err := f.Write(content)
		return errors.Join(err, os.Chtimes(f.Name(), at, at))
	})
}

// disk is one directory of a Store.
type disk struct {
	dir    string
	lock   *os.File    // nil if the disk could not be opened
	isAway atomic.Bool // dir is not this disk, so its room is that of another filesystem
	failed atomic.Bool
	why    atomic.Pointer[string] // the cause of the failure; set before failed
	room   osdisk.Room
	trash  atomic.Int64 // bytes in the trash, which count as free: see Replica.reserveSpace
	// the number of operations that have waited too long and still wait: see beginDiskWait
	late     atomic.Int32
	checkNow chan struct{} // makes watchDisk check the disk now
	lastRoom atomic.Pointer[unix.Statfs_t]

	writing, reading failureStreak
	damage           recentDamage
	stalls           diskstall.Meter

	fast   bool
	credit float64      // see takeTurn; guarded by Store.turns
	since  atomic.Int64 // of a fast disk: when the replica that leaves it next was written; 0: none
	// moving is the chunk whose files a move makes or removes here, or 0: see refuseBesideMove.
	moving atomic.Uint64

	folders [256]folder  // by the last byte of their chunks' ids
	read    atomic.Int64 // .leaves files that loading had to read because the index lacked them

	readers     atomic.Int32 // programs that wait for bytes: see yieldToReaders
	readingBack wait.Mutex   // held while a replica is read back on request
	sweeps      [maxSweeps]sweep
	copyChecks  copyChecks

	noting wait.Mutex        // held while a note is written
	notes  map[string][]byte // the notes that this process has written here; guarded by noting

	quarantined  atomic.Int64 // bytes in the folder quarantine
	quarantining wait.Mutex   // held while a replica enters or leaves that folder
	listed       atomic.Pointer[quarantineList]

	emptying        sync.Mutex  // held while the trash is emptied
	making          sync.Mutex  // held until a new directory below chunks is durable
	hasShardVersion atomic.Bool // this process has written shardVersion
}

// openDisk locks a formatted directory.
func openDisk(dir string, o Owner) (*disk, error) {
	const op = "open disk"
	fresh, err := Check(dir, o)
	if err != nil {
		return nil, err
	}
	if fresh {
		return nil, lcfs.Errorf(op, lcfs.NotFound, "%s is empty", dir)
	}
	lock, err := os.OpenFile(filepath.Join(dir, "lock"), os.O_CREATE|os.O_RDWR, 0o600)
	isReadOnly := errors.Is(err, unix.EROFS)
	if isReadOnly { // the disk has failed, but its replicas may be the last ones
		lock, err = os.Open(filepath.Join(dir, "lock"))
	}
	if isReadOnly && err != nil {
		return nil, lcfs.E(op, lcfs.IO, unix.EROFS)
	} else if err != nil {
		return nil, lcfs.E(op, lcfs.KindOf(err), err)
	}
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		lock.Close()
		return nil, lcfs.Errorf(op, lcfs.Busy, "another process uses %s", dir)
	}
	d := &disk{dir: dir, lock: lock, checkNow: make(chan struct{}, 1), notes: map[string][]byte{}}
	d.stalls.Device = diskstall.FindDevice(dir)
	if isReadOnly {
		d.setFailed(unix.EROFS.Error())
		return d, nil
	}
	for _, name := range folders { // fsck may have removed some
		if err := os.Mkdir(d.path(name), 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
			_ = osdisk.Unlock(lock)
			return nil, lcfs.E(op, lcfs.KindOf(err), err)
		}
	}
	if err := osdisk.SyncDir(d.path("chunks")); err != nil {
		// the last process may have died before this sync: see makeChunkDir
		_ = osdisk.Unlock(lock)
		return nil, lcfs.E(op, lcfs.KindOf(err), err)
	}
	d.loadDamage()
	if _, err := os.Stat(d.path(failedFile)); err == nil {
		why, _ := os.ReadFile(d.path(failedFile)) // the file counts even if it cannot be read
		d.setFailed(cmp.Or(strings.TrimSpace(string(why)), "it failed before"))
	}
	return d, nil
}

// setFailed marks the disk as failed, and reports whether that is new.
func (d *disk) setFailed(why string) bool {
	d.why.CompareAndSwap(nil, &why)
	return !d.failed.Swap(true)
}

func (d *disk) isHanging() bool { return d.late.Load() > 0 }

func (d *disk) path(parts ...string) string {
	return filepath.Join(append([]string{d.dir}, parts...)...)
}

// chunkDir returns the directory of a chunk's files. Chunks are spread by the last byte of their
// ids, because the first bytes stay the same for years.
func (d *disk) chunkDir(id lcfs.ChunkID) string { return d.folderPath(uint8(id)) }

func (d *disk) folderPath(n uint8) string { return d.path("chunks", fmt.Sprintf("%02x", n)) }

// makeChunkDir makes the directory for the files of a chunk, durably.
func (d *disk) makeChunkDir(id lcfs.ChunkID) error {
	d.making.Lock()
	defer d.making.Unlock()
	err := os.Mkdir(d.chunkDir(id), 0o700)
	if errors.Is(err, os.ErrExist) {
		return nil
	}
	if err == nil {
		if err = osdisk.SyncDir(d.path("chunks")); err != nil {
			os.Remove(d.chunkDir(id)) // otherwise the next call would take it for durable
		}
	}
	return err
}

// extensions are the endings of a replica's two files.
type extensions struct{ data, leaves string }

func extensionsOf(shard bool) extensions {
	if shard {
		return extensions{shardExt, shardLeavesExt}
	}
	return extensions{chunkExt, leavesExt}
}

func (d *disk) filePath(id lcfs.ChunkID, ext string) string {
	return filepath.Join(d.chunkDir(id), id.String()+ext)
}

func (d *disk) chunkFile(id lcfs.ChunkID) string  { return d.filePath(id, chunkExt) }
func (d *disk) leavesFile(id lcfs.ChunkID) string { return d.filePath(id, leavesExt) }

// raiseVersionForShards raises a disk's version, durably. A release without shards then refuses the
// disk, instead of reporting its shards as lost.
func (s *Store) raiseVersionForShards(d *disk) error {
	if d.hasShardVersion.Load() {
		return nil
	}
	if err := errors.Join(s.cfg.Fault.At("store.version"), d.checkIdentity()); err != nil {
		return err
	}
	err := replaceFile(d.path("tmp"), d.dir, VersionFile, []byte(shardVersion), time.Time{})
	if err == nil {
		d.hasShardVersion.Store(true)
	}
	return err
}

// checkPresent returns an error unless the directory is still the one that was opened, has all
// folders, and takes writes.
func (d *disk) checkPresent() error {
	if err := d.checkIdentity(); err != nil {
		return err
	}
	for _, name := range folders {
		st, err := os.Stat(d.path(name))
		if name == "quarantine" && errors.Is(err, fs.ErrNotExist) {
			// An operator has inspected and removed the folder. If Mkdir fails, the checks below
			// find out whether the disk takes writes.
			_ = os.Mkdir(d.path(name), 0o700)
			continue
		}
		if err != nil {
			return err
		} else if !st.IsDir() {
			return lcfs.E("look for disk", lcfs.IO, &fs.PathError{Op: "open", Path: d.path(name), Err: unix.ENOTDIR})
		}
	}
	var st unix.Statfs_t
	if err := unix.Statfs(d.dir, &st); err != nil {
		return err
	}
	if st.Flags&unix.ST_RDONLY != 0 {
		return unix.EROFS
	}
	// after a shutdown, ext4 and xfs fail this sync, but their flags do not change
	return osdisk.SyncDir(d.dir)
}

// checkIdentity returns an error unless the directory is still the one that was opened.
func (d *disk) checkIdentity() error {
	was, err := d.lock.Stat()
	if err != nil {
		return err
	}
	is, err := os.Stat(d.lock.Name())
	if err != nil {
		return err
	}
	if !os.SameFile(was, is) {
		return lcfs.Errorf("look for disk", lcfs.NotFound, "%s is another directory now", d.dir)
	}
	return nil
}

// capacityAndFree returns the disk's capacity, without the blocks reserved for root, and its free
// bytes. free is 0 if the disk is out of inodes, and both are if it is away.
func (d *disk) capacityAndFree() (capacity, free int64) {
	if d.isAway.Load() && d.failed.Load() {
		return 0, 0
	}
	st := d.readOwnRoom()
	space := osdisk.SpaceOf(st)
	if st.Files > 0 && st.Ffree < spareFiles {
		return space.Capacity(), 0
	}
	return space.Capacity(), space.Free
}

// readOwnRoom returns the disk's last statfs while its directory is gone, or lies on another
// filesystem. Until watchDisk notices that, the disk would look full, and snapshots would go.
func (d *disk) readOwnRoom() unix.Statfs_t {
	st, last := d.room.Of(d.dir), d.lastRoom.Load()
	isOwn := st.Blocks > 0 && (last == nil || st.Fsid == last.Fsid)
	if isOwn {
		d.lastRoom.Store(&st)
	} else if last != nil {
		return *last
	}
	return st
}

// isFull reports whether the disk has no room for another chunk.
func (d *disk) isFull() bool {
	_, free := d.capacityAndFree()
	return free < lcfs.MaxChunkSize+lcfs.DiskSpare
}

// isNearlyFull reports whether there is so little room that erased chunks have to be deleted at
// once.
func (d *disk) isNearlyFull() bool {
	capacity, free := d.capacityAndFree()
	return free < capacity/20
}

// fdatasync syncs the data of f. It returns os.ErrClosed if f has been closed.
func fdatasync(f *os.File) error {
	c, err := f.SyscallConn()
	if err != nil {
		return err
	}
	var serr error
	err = c.Control(func(fd uintptr) {
		for serr = unix.EINTR; serr == unix.EINTR; {
			serr = unix.Fdatasync(int(fd))
		}
	})
	if err != nil { // the sync was not even tried
		return os.ErrClosed
	}
	return serr
}

// prefetchRange starts reading a whole range into the page cache. The kernel's own read-ahead is
// too small when several parts of a file are read at the same time.
func prefetchRange(f *os.File, off, n int64) { fadviseRange(f, off, n, unix.FADV_WILLNEED) }

// preallocate allocates space for writes up to end, without changing the file's size.
func preallocate(f *os.File, from, end int64) error {
	c, err := f.SyscallConn()
	if err != nil {
		return err
	}
	var serr error
	err = c.Control(func(fd uintptr) {
		for serr = unix.EINTR; serr == unix.EINTR; {
			serr = unix.Fallocate(int(fd), unix.FALLOC_FL_KEEP_SIZE, from, end-from)
		}
	})
	if errors.Is(serr, unix.EOPNOTSUPP) || errors.Is(serr, unix.ENOSYS) {
		serr = nil // a lack of space then shows at the write
	}
	return errors.Join(err, serr)
}
