package fusefs

import (
	"encoding/binary"
	"fmt"
	"path"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/snapshotfs"
	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
)

// The words of a handover.Handle. The body of a file's handle is the FID.
const (
	handleNumber = iota
	handleIno
	handleRequest // that has opened the handle
	handleFlags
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

func bit(flag uint64, set bool) uint64 { return flag * handover.Flag(set) }

func (h *handles) recordFile(fh, request uint64, f *openFile) handover.Record {
	return h.shared.Put(handover.Handle, f.FID[:], fh, uint64(f.Ino), request,
		bit(isAppend, f.Append)|bit(isAlone, f.Alone)|bit(isReads, f.reads)|bit(isSilent, f.silent)|
			bit(isMaps, f.maps)|bit(isSyncs, f.syncs))
}

func (h *handles) recordDir(fh, request uint64, d *dirHandle) handover.Record {
	return h.shared.Put(handover.Handle, nil, fh, uint64(d.Ino), request, isDir|bit(isKeeping, d.keeps))
}

// unknown is a state that no inode has. The kernel's cache from the previous process is in it.
const unknown = 1<<63 - 1

// inherit opens the handles of the previous process again. The kernel has never got the handle of a
// request that is still open, and that request runs again.
func (h *handles) inherit(vol *ops.Volume, isOpen func(request uint64) bool) {
	opened := map[lcfs.Ino]bool{}
	for _, r := range h.shared.Inherited(handover.Handle) {
		fh, ino, flags := r.Word(handleNumber), lcfs.Ino(r.Word(handleIno)), r.Word(handleFlags)
		h.last = max(h.last, fh)
		switch {
		case isOpen(r.Word(handleRequest)):
			r.Drop()
		case flags&isDir == 0:
			f := openFile{File: ops.File{Ino: ino, Append: flags&isAppend != 0, Alone: flags&isAlone != 0,
				Quiet: flags&isSilent != 0}, reads: flags&isReads != 0, silent: flags&isSilent != 0,
				maps: flags&isMaps != 0, syncs: flags&isSyncs != 0, record: r}
			copy(f.FID[:], r.Body())
			if ops.Reopen(vol, &f.File); f.reads {
				f.Heard.Reads()
			}
			h.insert(fh, f)
			opened[ino] = true
		case snapshotfs.Is(ino):
			h.dirs[fh] = &dirHandle{File: ops.File{Ino: ino}, record: r}
		default:
			h.dirs[fh] = &dirHandle{File: ops.ReopenDir(vol, ino), keeps: flags&isKeeping != 0, record: r}
			if h.dirs[fh].keeps {
				h.listed[ino] = listing{content: unknown}
			}
		}
	}
	h.inheritOwners()
	h.inheritPages(opened)
}

// inheritPages makes the kernel's pages of each open file count as changed by another mount. A
// closed file loses its pages at its next open.
func (h *handles) inheritPages(opened map[lcfs.Ino]bool) {
	for _, r := range h.shared.Inherited(handover.Pages) {
		if ino := lcfs.Ino(r.Word(0)); opened[ino] {
			h.content[ino] = &content{state: unknown, told: shown{unknown, int64(r.Word(1))}, record: r}
			h.fills(ino, lcfs.MaxFileSize)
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

// maxDescriptors is how many of an owner's descriptors of one file the next process checks.
const maxDescriptors = 1 << 16

func (h *handles) recordOwner(fh uint64, o *owner, flock bool) handover.Record {
	var body []byte
	if o.process > 0 {
		for _, file := range o.files[:min(len(o.files), maxDescriptors)] {
			fd, _ := strconv.ParseUint(path.Base(file), 10, 32) // the kernel has named the file
			body = binary.BigEndian.AppendUint32(body, uint32(fd))
		}
	}
	return h.shared.Put(handover.LockOwner, body, fh, o.id, o.seen, uint64(o.pid), handover.Flag(flock))
}

func (h *handles) inheritOwners() {
	for _, r := range h.shared.Inherited(handover.LockOwner) {
		fh := r.Word(ownerHandle)
		if _, ok := h.files[fh]; !ok {
			r.Drop()
			continue
		}
		o := owner{id: r.Word(ownerID), seen: r.Word(ownerSeen), dev: h.dev, pid: uint32(r.Word(ownerPID)), record: r}
		h.last = max(h.last, o.seen)
		for b := r.Body(); len(b) >= 4; b = b[4:] {
			o.files = append(o.files, fmt.Sprintf("/proc/%d/fd/%d", o.pid, binary.BigEndian.Uint32(b)))
		}
		if len(o.files) > 0 {
			var err error
			o.process, err = unix.PidfdOpen(int(o.pid), 0)
			o.ended = err == unix.ESRCH
		}
		h.setOwner(fh, o, r.Word(ownerFlock) != 0)
	}
}

// recordPins records the pins of a program. The body of a handover.Pins is program.start.
func (l *latest) recordPins(p program, is pins) handover.Record {
	return l.shared.Put(handover.Pins, []byte(p.start), uint64(p.pid), is.link, is.backup, is.tar, is.shell,
		uint64(is.shellAt.Unix()))
}

func (l *latest) inherit() {
	l.programs = map[program]pins{}
	for _, r := range l.shared.Inherited(handover.Pins) {
		p := program{int(r.Word(0)), string(r.Body())}
		earlier := l.programs[p]
		earlier.record.Drop()
		l.programs[p] = pins{link: r.Word(1), backup: r.Word(2), tar: r.Word(3), shell: r.Word(4),
			shellAt: time.Unix(int64(r.Word(5)), 0), record: r}
	}
}
