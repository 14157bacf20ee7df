package fusefs

import (
	"maps"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"lcfs/fs/internal/caller"
	"lcfs/fs/internal/snapshotfs"
	"lcfs/internal/handover"
)

// shellReads is how long a shell keeps its snapshot after it has opened a file there by path.
const shellReads = time.Minute

// latestPins remembers which snapshots each program has got as the newest, so that a backup which
// runs for hours reads one snapshot. See docs/internals/adr/0011.
type latestPins struct {
	shared *handover.Memory

	mu       sync.Mutex
	programs map[caller.Program]pins
	room     int // at this many entries, programs that have exited are dropped
}

// pins are the numbers of the snapshots that one process keeps; 0 means none. A process can turn
// from a shell into another program, and back, so the two have separate pins.
type pins struct {
	link   uint64 // the target of "latest"
	backup uint64 // the snapshot in snapshotfs.Backup
	tar    uint64 // the snapshot for which RecordTar was called

	shell   uint64 // the snapshot in which the shell has opened a file
	shellAt time.Time

	record handover.Record
}

func (l *latestPins) pinnedSnapshotsOf(p caller.Program) pins {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.programs[p]
}

// updatePins changes the pins of a program, unless the program is unknown.
func (l *latestPins) updatePins(p caller.Program, change func(*pins)) {
	if p == (caller.Program{}) {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.programs) >= l.room {
		maps.DeleteFunc(l.programs, func(p caller.Program, its pins) bool {
			exited := p.HasExited()
			if exited {
				its.record.Drop()
			}
			return exited
		})
		l.room = 1000 + 2*len(l.programs)
	}
	if l.programs == nil {
		l.programs = map[caller.Program]pins{}
	}
	now := l.programs[p]
	if change(&now); now != l.programs[p] {
		now.record.Replace(l.recordPins(p, now))
	}
	l.programs[p] = now
}

// shellPin returns the snapshot that a shell keeps at this time.
func (p pins) shellPin(now time.Time) uint64 {
	if now.Sub(p.shellAt) > shellReads {
		return 0
	}
	return p.shell
}

// lookupLatest finds the link "latest". The link names one snapshot as long as a program runs. But
// a shell only goes there to start other programs, day after day, so its link leads into Backup.
func (fs *filesystem) lookupLatest(r *request) error {
	if caller.CommandOf(r.thread).IsShell() {
		a, err := fs.snapshots.LookupLatestInBackup(r.call)
		if err != nil || fs.snapshots.IsNameFree(r.call, snapshotfs.Backup) {
			return fs.answerEntry(r, &a, err)
		}
	}
	p := caller.ProgramOf(r.thread)
	a, number, err := fs.snapshots.LookupLatest(r.call, fs.latest.pinnedSnapshotsOf(p).link)
	if err == nil {
		fs.latest.updatePins(p, func(p *pins) { p.link = number })
	}
	return fs.answerEntry(r, &a, err)
}

// lookupBackup finds Backup. A shell gets the newest snapshot, unless it is reading files itself.
// Another program keeps its snapshot. That is the snapshot of its working directory if it works in
// this Backup, because its absolute and relative paths must agree.
func (fs *filesystem) lookupBackup(r *request) error {
	p, shell := caller.ProgramOf(r.thread), caller.CommandOf(r.thread).IsShell()
	was := fs.latest.pinnedSnapshotsOf(p).backup
	if shell {
		was = fs.latest.pinnedSnapshotsOf(p).shellPin(time.Now())
	} else if number, list := fs.snapshots.BackupOf(fs.workingDirOf(r)); list == r.ino() {
		was = number
	}
	a, node, err := fs.snapshots.EnterBackup(r.call, r.ino(), was)
	if err != nil {
		return err
	}
	if !shell {
		number, _ := fs.snapshots.BackupOf(node)
		fs.latest.updatePins(p, func(p *pins) { p.backup = number })
	}
	r.fillSnapshotEntry(&a, node, resultOf[fuse.EntryOut](r))
	return nil
}

// pinAtOpenDir is called when a program opens a directory of a snapshot. A program that was started
// in Backup has looked nothing up, and gets its pin here. The directories that a shell opens for
// patterns and completions do not count.
func (fs *filesystem) pinAtOpenDir(r *request) error {
	number, _ := fs.snapshots.BackupOf(r.ino())
	if number == 0 {
		return nil
	}
	command := caller.CommandOf(r.thread)
	if command.IsShell() {
		return nil
	}
	p := caller.ProgramOf(r.thread)
	fs.latest.updatePins(p, func(p *pins) { p.backup = number })
	if !command.IsTar() || fs.latest.pinnedSnapshotsOf(p).tar == number {
		return nil
	}
	r.Done() // the record waits for a disk
	if err := fs.snapshots.RecordTar(r.call, number); err != nil {
		return err
	}
	fs.latest.updatePins(p, func(p *pins) { p.tar = number })
	return nil
}

// pinAtOpen is called when a program opens a file of a snapshot. A shell that works in Backup needs
// no pin for its relative paths, and a pin would keep its next cd from the newest snapshot.
func (fs *filesystem) pinAtOpen(r *request) {
	number, _ := fs.snapshots.BackupOf(r.ino())
	if number == 0 {
		return
	}
	if !caller.CommandOf(r.thread).IsShell() {
		fs.latest.updatePins(caller.ProgramOf(r.thread), func(p *pins) { p.backup = number })
	} else if inside, _ := fs.snapshots.BackupOf(fs.workingDirOf(r)); inside == 0 {
		fs.latest.updatePins(caller.ProgramOf(r.thread), func(p *pins) { p.shell, p.shellAt = number, time.Now() })
	}
}

// lookupInList finds a name in the list of a directory's snapshots.
func (fs *filesystem) lookupInList(r *request, name string) error {
	switch {
	case name == snapshotfs.Latest:
		return fs.lookupLatest(r)
	case name == snapshotfs.Backup && fs.snapshots.IsNameFree(r.call, snapshotfs.Backup):
		return fs.lookupBackup(r)
	case name == snapshotfs.UTC && fs.snapshots.IsNameFree(r.call, snapshotfs.UTC):
		return r.answerViewRoot(fs.snapshots.EnterUTC(r.call, r.ino()))
	}
	return r.answerViewRoot(fs.snapshots.Enter(r.call, r.ino(), name))
}
