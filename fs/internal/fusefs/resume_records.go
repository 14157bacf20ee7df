package fusefs

import (
	"encoding/binary"
	"time"

	"lcfs/fs/internal/caller"
	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/shares"
	"lcfs/fs/internal/snapshotfs"
	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
)

// The words of a handover.Handle. The body of a file's handle is the FID, and since 0.5 its
// ops.OpenTime. The body of a directory's handle is dirHandle.assumed, since 0.6. A record keeps
// its form through all takeovers.
const (
	handleNumber = iota
	handleIno
	handleRequest // that has opened the handle
	handleFlags
	handleProject // of the party
	handleUser
)

// The bits of handleFlags.
const (
	isDir = 1 << iota
	isKeeping
	isAppend
	isAlone
	isReads
	isSilent
	isMaps
	isSyncs
)

func flagIf(flag uint64, set bool) uint64 { return flag * handover.Flag(set) }

func (h *handles) recordFile(fh, request uint64, f *openFile) handover.Record {
	var body [len(f.FID) + 8]byte
	binary.BigEndian.PutUint64(body[copy(body[:], f.FID[:]):], uint64(ops.OpenTime(f.File)))
	return h.shared.Put(handover.Handle, body[:], fh, uint64(f.Ino), request,
		flagIf(isAppend, f.Append)|flagIf(isAlone, f.Alone)|flagIf(isReads, f.reads)|flagIf(isSilent, f.silent)|
			flagIf(isMaps, f.maps)|flagIf(isSyncs, f.syncs), uint64(f.party.Project), uint64(f.party.User))
}

func (h *handles) recordDir(fh, request uint64, d *dirHandle) handover.Record {
	var body [8]byte
	binary.BigEndian.PutUint64(body[:], d.assumed)
	return h.shared.Put(handover.Handle, body[:], fh, uint64(d.Ino), request, isDir|flagIf(isKeeping, d.keeps),
		uint64(d.party.Project), uint64(d.party.User))
}

// unknown is a state that no inode has. The kernel's cache from the previous process is in it.
const unknown = 1<<63 - 1

// inherit opens the handles of the previous process again. The kernel has never got the handle of a
// request that is still open, and that request runs again.
func (h *handles) inherit(vol *ops.Volume, isOpen func(request uint64) bool) {
	opened := map[lcfs.Ino]bool{}
	for _, r := range h.shared.Inherited(handover.Handle) {
		fh, ino, flags := r.Word(handleNumber), lcfs.Ino(r.Word(handleIno)), r.Word(handleFlags)
		party := shares.Party{Project: lcfs.ProjectID(r.Word(handleProject)), User: shares.User(r.Word(handleUser))}
		h.last = max(h.last, fh)
		switch {
		case isOpen(r.Word(handleRequest)):
			r.Drop()
		case flags&isDir == 0:
			f := openFile{File: ops.File{Ino: ino, Append: flags&isAppend != 0, Alone: flags&isAlone != 0,
				Quiet: flags&isSilent != 0}, reads: flags&isReads != 0, silent: flags&isSilent != 0,
				maps: flags&isMaps != 0, syncs: flags&isSyncs != 0, party: party, record: r}
			if rest := r.Body()[copy(f.FID[:], r.Body()):]; len(rest) >= 8 {
				ops.SetOpenTime(&f.File, int64(binary.BigEndian.Uint64(rest)))
			}
			if vol.Reopen(&f.File); f.reads {
				f.Heard.Reads()
			} else {
				vol.AssumeWritten(f.File)
			}
			h.insertFile(fh, f)
			opened[ino] = true
		case snapshotfs.IsNode(ino):
			h.dirs[fh] = &dirHandle{File: ops.File{Ino: ino}, party: party, record: r}
			h.pool.Add(party, 1)
		default:
			h.dirs[fh] = &dirHandle{File: vol.ReopenDir(ino), keeps: flags&isKeeping != 0, party: party,
				record: r}
			h.pool.Add(party, 1)
			if body := r.Body(); len(body) >= 8 {
				h.dirs[fh].assumed = binary.BigEndian.Uint64(body)
			}
			if h.dirs[fh].keeps {
				h.listed[ino] = cachedListing{content: unknown}
			}
		}
	}
	h.inheritPages(opened)
}

// inheritPages makes the kernel's pages of each open file count as changed by another mount. A
// closed file loses its pages at its next open.
func (h *handles) inheritPages(opened map[lcfs.Ino]bool) {
	for _, r := range h.shared.Inherited(handover.Pages) {
		if ino := lcfs.Ino(r.Word(pagesIno)); opened[ino] {
			h.caches[ino] = &inodeCache{state: unknown, reported: fileVersion{unknown, int64(r.Word(pagesSize))},
				record: r}
			h.caches[ino].lacksMode.Store(r.Word(pagesSetACL) != 0)
			h.noteCachedEnd(ino, lcfs.MaxFileSize)
		} else {
			r.Drop()
		}
	}
}

// The words of a handover.LockOwner. Its body has the numbers of the descriptors in owner.files.
const (
	ownerHandle = iota
	ownerID
	ownerSeen
	ownerPID
	ownerFlock
)

func (h *handles) recordOwner(o *lockOwner, flock bool) handover.Record {
	var body []byte
	for _, fd := range o.files.Numbers {
		body = binary.BigEndian.AppendUint32(body, fd)
	}
	return h.shared.Put(handover.LockOwner, body, o.fh, o.id, o.seen.Load(), uint64(o.files.PID), handover.Flag(flock))
}

// inherit adds the owners of the previous process. Call it after handles.inherit.
func (t *lockOwners) inherit() {
	h := t.handles
	for _, r := range h.shared.Inherited(handover.LockOwner) {
		fh := r.Word(ownerHandle)
		f, _, ok := h.noteLock(fh, r.Word(ownerFlock) != 0)
		if !ok {
			r.Drop()
			continue
		}
		files := caller.Descriptors{PID: uint32(r.Word(ownerPID)), File: f.Ino, Dev: h.dev}
		for b := r.Body(); len(b) >= 4 && len(files.Numbers) < caller.MaxDescriptors; b = b[4:] {
			files.Numbers = append(files.Numbers, binary.BigEndian.Uint32(b))
		}
		o, isNew := t.findOrAdd(fh, &f, r.Word(ownerID), true)
		if t.setDescriptors(o, files); o.fh != fh { // an older release has watched one program through two handles
			r.Drop()
			r = h.recordOwner(o, false)
		}
		o.record.Replace(r)
		o.seen.Store(r.Word(ownerSeen))
		if h.last = max(h.last, o.seen.Load()); isNew {
			o.releaseTurn()
		}
	}
}

// recordPins records the pins of a program. The body of a handover.Pins is Program.Start.
func (l *latestPins) recordPins(p caller.Program, is pins) handover.Record {
	return l.shared.Put(handover.Pins, []byte(p.Start), uint64(p.PID), is.link, is.backup, is.tar, is.shell,
		uint64(is.shellAt.Unix()))
}

func (l *latestPins) inherit() {
	l.programs = map[caller.Program]pins{}
	for _, r := range l.shared.Inherited(handover.Pins) {
		p := caller.Program{PID: int(r.Word(0)), Start: string(r.Body())}
		earlier := l.programs[p]
		earlier.record.Drop()
		l.programs[p] = pins{link: r.Word(1), backup: r.Word(2), tar: r.Word(3), shell: r.Word(4),
			shellAt: time.Unix(int64(r.Word(5)), 0), record: r}
	}
}
