package transfer

import (
	"errors"
	"io/fs"
	"path"
	"time"
)

// A Conflict is a file of the target that is newer than its source.
type Conflict struct {
	From, To         string
	FromTime, ToTime time.Time
}

// isNewer compares whole seconds if the source has no finer time, as after SFTP or tar.
func isNewer(target fs.FileInfo, source time.Time) bool {
	step := timeStep
	if source.Nanosecond() == 0 {
		step = time.Second
	}
	return target != nil && !source.IsZero() && target.ModTime().Sub(source) >= step
}

// isCopyOnFAT reports whether a local file looks like an earlier copy whose time the disk has
// rounded up.
func (c *copier) isCopyOnFAT(source, old fs.FileInfo) bool {
	if c.fromSystem != "" || old == nil {
		return false
	}
	rounded := source.ModTime().Add(coarsestStep - 1).Truncate(coarsestStep)
	return old.Size() == source.Size() && old.ModTime().Equal(rounded)
}

// admitItem reports whether the copy writes a source that differs from its target, old.
func (c *copier) admitItem(it item, source, old fs.FileInfo) (bool, error) {
	action := Replace
	if old == nil {
		action = NewFile
	} else if isNewer(old, source.ModTime()) && !c.isCopyOnFAT(source, old) {
		action = ReplaceNewer
		if allowed, err := c.askToReplace(it, source.ModTime(), old); !allowed {
			return false, err
		}
	}
	if c.Plan != nil {
		c.planFile(it, action, source)
	}
	return c.Plan == nil, nil
}

// askToReplace reports whether a source with this time may replace old, which is newer.
func (c *copier) askToReplace(it item, modified time.Time, old fs.FileInfo) (bool, error) {
	if c.MayReplace == nil {
		return true, nil
	}
	c.reporting.Lock()
	defer c.reporting.Unlock()
	if err := c.ctx.Err(); err != nil {
		return false, err
	}
	allowed, err := c.MayReplace(Conflict{it.from, path.Join(c.place, it.to()), modified, old.ModTime()})
	return allowed && err == nil, err
}

// An overtakenError has the newer file that has taken a draft's place while the draft was written.
type overtakenError struct{ newer fs.FileInfo }

func (overtakenError) Error() string { return "its target has changed" }

// isOvertakenBy reports whether the file at the draft's place needs a new decision.
func (d draft) isOvertakenBy(now fs.FileInfo) bool {
	isDecided := d.old != nil && looksEqual(d.old, now)
	return !isDecided && isNewer(now, d.modified)
}

// renameDraft gives the draft its name, unless the caller declines to replace a newer file.
func (c *copier) renameDraft(d draft) (isDeclined bool, _ error) {
	err := c.to.rename(d)
	overtaken, isOvertaken := errors.AsType[overtakenError](err)
	if !isOvertaken {
		return false, err
	}
	if allowed, err := c.askToReplace(d.item, d.modified, overtaken.newer); !allowed {
		return true, err
	}
	d.modified = time.Time{} // the answer holds, also for a file that keeps changing
	return false, c.to.rename(d)
}
