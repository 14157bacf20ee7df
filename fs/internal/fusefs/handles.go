package fusefs

import (
	"maps"
	"slices"
	"sync"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"lcfs/fs/internal/caller"
	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/shares"
	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
)

// handles is the table of open files and directories. mu guards all fields except sight, dev,
// shared and mapsDirect, which never change, and resizes, senders and the pools.
type handles struct {
	mu    sync.RWMutex
	files map[uint64]openFile
	dirs  map[uint64]*dirHandle
	last  uint64
	// the directories whose names the kernel caches for a handle; see addDir
	listed map[lcfs.Ino]cachedListing
	// for each file, the number of handles that allow writable mappings
	maps   map[lcfs.Ino]int
	sight  caller.Sight               // the programs that this process can inspect
	silent map[lcfs.Ino]silentHandles // files that have handles without FLUSH
	dev    string                     // the mount's device number
	// Files on which programs have asked for fcntl locks. Later handles of these files have FLUSH,
	// because only FLUSH reports the close of a descriptor that was duplicated after the lock.
	locked map[lcfs.Ino]bool
	caches map[lcfs.Ino]*inodeCache
	// for each file, the number of running writes that bypass the kernel's pages
	bypassed map[lcfs.Ino]int
	resizes  resizeTracker
	// whether programs can map a file that is open with FOPEN_DIRECT_IO
	mapsDirect bool
	shared     *handover.Memory // has a record of each handle and owner; see resume_records.go

	senders senderCache
	pool    *shares.Pool // has the handles and their lock owners
	names   *shares.Pool // has the names in dirHandle.read
}

type openFile struct {
	ops.File
	reads  bool         // the handle is read-only
	silent bool         // no FLUSH reports a close
	maps   bool         // the handle allows writable mappings
	syncs  bool         // each write must be durable when it returns
	party  shares.Party // of the program that opened the file; it pays for locks and dirty bytes
	record handover.Record

	atClose func() // see callAtClose; may be nil
}

func newHandles(dev string, shared *handover.Memory) *handles {
	return &handles{files: map[uint64]openFile{}, dirs: map[uint64]*dirHandle{}, listed: map[lcfs.Ino]cachedListing{},
		maps: map[lcfs.Ino]int{}, shared: shared, resizes: resizeTracker{last: map[lcfs.Ino]resize{}},
		sight: caller.NewSight(), dev: dev, silent: map[lcfs.Ino]silentHandles{},
		pool: shares.NewPool(maxHandles), names: shares.NewPool(maxListed),
		locked: map[lcfs.Ino]bool{}, caches: map[lcfs.Ino]*inodeCache{}, bypassed: map[lcfs.Ino]int{}}
}

// addFile creates a handle, and decides whether the kernel may keep its pages of the file. Only a
// FLUSH reports which program closes the handle, and such a close ends locks. But programs that
// read or create many files should not wait for FLUSH. So their handles do without it if the mount
// can inspect the program (seen); see lockOwner.
func (h *handles) addFile(c *call, file ops.File, flags uint32, seen bool, out *fuse.OpenOut) {
	reads := flags&unix.O_ACCMODE == unix.O_RDONLY
	if reads {
		file.Heard.Reads()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	quiet := seen && !h.locked[file.Ino] && (reads || file.Quiet && flags&unix.O_ACCMODE == unix.O_WRONLY)
	file.Quiet = quiet
	if quiet {
		out.OpenFlags |= fuse.FOPEN_NOFLUSH
	}
	if flags&unix.O_ACCMODE == unix.O_RDWR && file.Alone && !h.mapsDirect {
		// Treat the handle as if fcntl had set O_APPEND later. The kernel then writes a page at a
		// time, so this needs a mount that works alone: other mounts could write between the pages.
		file.Append = false
	}
	h.last++
	out.Fh = h.last
	f := openFile{File: file, reads: reads, silent: quiet, maps: flags&unix.O_ACCMODE == unix.O_RDWR,
		syncs: flags&unix.O_DSYNC != 0, party: c.party}
	f.record = h.recordFile(out.Fh, c.unique, &f)
	h.insertFile(out.Fh, f)
	if file.Append {
		out.OpenFlags |= fuse.FOPEN_DIRECT_IO // only the commit finds out where the file ends
		return
	}
	if h.keepOrRestartCache(file.Ino, file.Content, fileVersion{file.Read, file.Size}) {
		out.OpenFlags |= fuse.FOPEN_KEEP_CACHE
	} else if c := h.caches[file.Ino]; !c.record.Exists() {
		c.record = h.shared.Put(handover.Pages, nil, uint64(file.Ino), uint64(c.reported.size))
	}
}

// insertFile puts a file's handle into the table. mu is held.
func (h *handles) insertFile(fh uint64, f openFile) {
	h.files[fh] = f
	h.pool.Add(f.party, 1)
	h.countMappable(f, 1)
	if !f.reads {
		f.Heard.BeginWriting()
	}
	if f.silent {
		h.silent[f.Ino] = silentHandles{h.silent[f.Ino].count + 1, fh}
	}
}

// removeFile deletes a handle and returns it. The caller drops its record, and removes its owners.
func (h *handles) removeFile(fh uint64) (f openFile, found bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if f, found = h.files[fh]; !found {
		return f, false
	}
	if f.silent {
		if s := h.silent[f.Ino]; s.count > 1 {
			h.silent[f.Ino] = silentHandles{s.count - 1, s.latest}
		} else {
			delete(h.silent, f.Ino)
		}
	}
	delete(h.files, fh)
	h.pool.Add(f.party, -1)
	h.countMappable(f, -1)
	if !f.reads {
		f.Heard.EndWriting()
	}
	return f, true
}

// callAtClose has do called when a file's handle is closed, or at once if the handle is gone.
func (h *handles) callAtClose(fh uint64, do func()) {
	h.mu.Lock()
	f, isOpen := h.files[fh]
	if isOpen {
		earlier := f.atClose
		f.atClose = func() {
			if earlier != nil {
				earlier()
			}
			do()
		}
		h.files[fh] = f
	}
	h.mu.Unlock()
	if !isOpen {
		do()
	}
}

// noteLock records that a program asks for a lock through a handle. It returns the handle, and the
// latest silent handle of its file, or 0.
func (h *handles) noteLock(fh uint64, flock bool) (f openFile, latest uint64, found bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f, found = h.files[fh]
	if found && !flock && !h.locked[f.Ino] {
		if len(h.locked) >= maxCaches {
			clear(h.locked)
		}
		h.locked[f.Ino] = true
	}
	return f, h.silent[f.Ino].latest, found
}

func (h *handles) file(fh uint64) ops.File { return h.get(fh).File }

func (h *handles) get(fh uint64) openFile {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.files[fh]
}

// cachedListing is what the kernel has of an open directory.
type cachedListing struct {
	content uint64 // ops.Volume.Listing when the kernel last got the names
	rights  rights // in the last answer; zero if unknown
	assumed uint64 // only for addDir: dirHandle.assumed
}

// rights are the attributes with which the kernel checks permissions.
type rights struct{ mode, uid, gid uint32 }

func rightsOf(a *ops.Attr) rights { return rights{a.Mode, a.UID, a.GID} }

// addDir creates a directory handle. If the content of the listing is not 0, the kernel caches the
// names that it reads, but only for one handle of a directory at a time. With two handles reading,
// the kernel could cache names that one handle got before a change under the mtime of that change.
func (h *handles) addDir(c *call, dir ops.File, now cachedListing) (fh uint64, flags uint32) {
	h.mu.Lock()
	defer h.mu.Unlock()
	_, busy := h.listed[dir.Ino]
	keeps := now.content != 0 && !busy
	if keeps {
		flags = fuse.FOPEN_CACHE_DIR
		h.listed[dir.Ino] = now
	}
	if busy || keeps && h.keepOrRestartCache(dir.Ino, now.content, fileVersion{}) {
		flags |= fuse.FOPEN_KEEP_CACHE
	}
	h.last++
	d := &dirHandle{File: dir, keeps: keeps, party: c.party, assumed: now.assumed}
	h.pool.Add(d.party, 1)
	h.dirs[h.last], d.record = d, h.recordDir(h.last, c.unique, d)
	return h.last, flags
}

// noteDirAttr reports whether the kernel has to drop the names of a directory that it has cached
// for an open handle. Handles that are opened later check caches instead. now returns the
// directory's present state.
//
// New rights must reach the kernel first. If the names are outdated too, noteDirAttr takes the
// trust out of a, and leaves the names to the next answer.
func (h *handles) noteDirAttr(a *ops.Attr, now func(lcfs.Ino) uint64) bool {
	h.mu.RLock()
	before, ok := h.listed[a.Ino]
	h.mu.RUnlock()
	if !ok {
		return false
	}
	after := cachedListing{content: now(a.Ino), rights: rightsOf(a)}
	if after == before {
		return false
	}
	if after.rights != before.rights && after.content != before.content {
		after.content, a.Trust = before.content, 0
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if _, ok = h.listed[a.Ino]; ok {
		h.listed[a.Ino] = after
	}
	return after.content != before.content
}

func (h *handles) dir(fh uint64) *dirHandle {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.dirs[fh]
}

// removeDir deletes a handle. It returns false if the previous process has done so.
func (h *handles) removeDir(fh uint64) (found bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	d := h.dirs[fh]
	if d == nil {
		return false
	}
	if d.keeps {
		delete(h.listed, d.Ino)
	}
	d.record.Drop()
	h.pool.Add(d.party, -1)
	h.names.Add(d.party, -d.kept.Load())
	delete(h.dirs, fh)
	return true
}

// isMappable reports whether programs may have writable mappings of a file. Such a mapping needs a
// handle for reading and writing, and the handle's RELEASE comes after its mappings have ended.
func (h *handles) isMappable(ino lcfs.Ino) bool {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.maps[ino] > 0
}

func (h *handles) listMappable() []lcfs.Ino {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return slices.Collect(maps.Keys(h.maps))
}

// countMappable updates maps when a handle is added (by = 1) or removed (by = -1). mu is held.
func (h *handles) countMappable(f openFile, by int) {
	if !f.maps {
		return
	}
	if h.maps[f.Ino] += by; h.maps[f.Ino] == 0 {
		delete(h.maps, f.Ino)
	}
}
