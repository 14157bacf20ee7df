package master

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/admin"
	"lcfs/master/internal/consensus"
	"lcfs/master/internal/state"
	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

// A master whose state has parted from the others' (package consensus) saves that state in a file,
// in the format of `lcfs backup`. Then it removes its log and its state, and gets those of the
// others.

const (
	keptFiles   = "parted-*.backup"
	keptName    = "parted-20060102-150405.backup" // the time of the state's last change, UTC
	partedEvery = time.Second
	keepAgain   = time.Minute // after an error, such as a full disk
)

// errAnew ends one run of a master. Run then starts the master again on the same directory.
var errAnew = errors.New("the master starts anew")

// divergence saves the state of a master that has parted from the others.
type divergence struct {
	m    *Master
	kept atomic.Bool            // the state is in a file, and this run must end
	why  atomic.Pointer[string] // why the state could not be saved
}

// watch waits until the master has parted from the others, saves its state, and calls end.
func (p *divergence) watch(ctx context.Context, end func()) {
	tick := wait.LoopsOf(ctx).NewTicker(partedEvery)
	defer tick.Stop()
	var tried time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if p.m.self.Node.Standing() != consensus.Parted {
			p.why.Store(nil)
			continue
		}
		if !tried.IsZero() && time.Since(tried) < keepAgain {
			continue
		}
		tried = time.Now()
		err := p.saveState(ctx)
		if err == nil {
			p.kept.Store(true)
			end()
			return
		}
		why := err.Error()
		p.why.Store(&why)
		p.m.log.Error("this master's changes that the others lack cannot be kept", "err", err)
	}
}

// saveState writes the state to a file, unless that file exists.
func (p *divergence) saveState(ctx context.Context) error {
	const op = "keep state"
	last := time.Now()
	if command, _ := p.m.self.Node.ReadCommand(p.m.self.Node.AppliedIndex()); command != nil {
		last = time.Unix(0, state.EntryTime(command))
	}
	path := p.m.self.Dir.File(last.UTC().Format(keptName))
	if _, err := os.Stat(path); err == nil {
		return nil
	}
	f, err := os.OpenFile(path+".new", os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return lcfs.E(op, lcfs.KindOf(err), err)
	}
	err = admin.WriteBackup(p.m.self, stoppable{f, ctx})
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Chtimes(path+".new", last, last)
	}
	if err == nil {
		err = os.Rename(path+".new", path)
	}
	if err != nil {
		err = errors.Join(err, os.Remove(path+".new"))
	}
	if lcfs.KindOf(err) == lcfs.NotFound { // without a volume there is nothing to save
		return nil
	}
	if err == nil {
		err = disk.SyncDir(p.m.self.Dir.Path)
	}
	if err != nil {
		return lcfs.E(op, lcfs.KindOf(err), err)
	}
	p.m.log.Warn("this master had changes that the others lack, and has kept them", "file", path, "until", last)
	return nil
}

// stoppable is a file whose writes fail once ctx has ended.
type stoppable struct {
	*os.File
	ctx context.Context
}

func (s stoppable) Write(p []byte) (int, error) {
	if err := s.ctx.Err(); err != nil {
		return 0, err
	}
	return s.File.Write(p)
}

// leaveConsensus ends the consensus of a master that has saved its state, and marks the state for
// removal.
func (p *divergence) leaveConsensus() error {
	if err := p.m.self.Node.Leave(); err != nil {
		p.m.log.Warn("this master keeps its state", "err", err)
		return errAnew
	}
	if err := p.m.self.Dir.MarkForForgetting(); err != nil {
		return lcfs.E("forget state", lcfs.KindOf(err), err)
	}
	return errAnew
}

// describe tells which changes this master has, or had, that the others lack.
func (p *divergence) describe() (s status.Parted) {
	files, _ := filepath.Glob(p.m.self.Dir.File(keptFiles))
	if len(files) > 0 {
		s.Kept = files[len(files)-1] // Glob sorts the names
		if info, err := os.Stat(s.Kept); err == nil {
			until := info.ModTime()
			s.Until = &until
		}
	}
	switch p.m.self.Node.Standing() {
	case consensus.Agrees:
	case consensus.Differs:
		s.Unkept = "no state is that of more than half of the masters"
	case consensus.Parted:
		s.Unkept = "they are being kept in a file"
		if why := p.why.Load(); why != nil {
			s.Unkept = *why
		}
	}
	return s
}
