package csi

import (
	"context"
	"errors"
	"strings"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"lcfs/cmd/lcfs/internal/treecopy"
)

// The cut of a snapshot is the moment that it shows: a temporary snapshot. A caller that has been
// told of the cut lets its programs go on, so no later try may take another. The driver therefore
// stores a note of the cut before it answers. The note is a record with the field Cut.

// A request waits a little for the copy of a small volume: its first answer is then final.
const (
	fewFiles  = 64
	shortCopy = 2 * time.Second
)

const cutSuffix = ".cut"

func noteName(id string) string { return "." + id + cutSuffix }

// parseNoteName reports whether name is that of the note of a cut, and returns the snapshot's id.
func parseNoteName(name string) (id string, ok bool) {
	id, noted := strings.CutSuffix(name, cutSuffix)
	id, hidden := strings.CutPrefix(id, ".")
	return id, noted && hidden && validID(id)
}

// writeNote stores the note of a cut, whole and durable. The caller has the lock of the draft.
func writeNote(in, draft *treecopy.Dir, r record) error {
	if err := writeRecord(draft, r); err != nil {
		return err
	}
	name := noteName(idForName(r.Name))
	if err := unix.Renameat(draft.Fd(), recordName, in.Fd(), name); err != nil {
		return pathError("make", in.Path+"/"+name, err)
	}
	return in.Sync()
}

// loadNote returns the snapshot that a note describes. The code is NotFound if there is none.
func (s store) loadNote(in *treecopy.Dir, id string) (entry, error) {
	if !validID(id) {
		return entry{}, notFound(snapshots, id)
	}
	r, err := readRecord(in, noteName(id))
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ESTALE) ||
		err == nil && (r.Driver != s.driver || idForName(r.Name) != id || r.Cut == "") {
		err = notFound(snapshots, id)
	}
	return entry{record: r, id: id}, err
}

// mayHaveNote is false only if an entry certainly has no note.
func (s store) mayHaveNote(in *treecopy.Dir, id string) bool {
	_, err := s.loadNote(in, id)
	return !isMissing(err)
}

func removeNote(in *treecopy.Dir, id string) error {
	if err := unix.Unlinkat(in.Fd(), noteName(id), 0); err != nil && err != unix.ENOENT {
		return pathError("delete", in.Path+"/"+noteName(id), err)
	}
	return nil
}

// loadListed is like loadIn, but also finds a snapshot that is not ready. It reads the note first,
// as the note goes only after the entry has come.
func (s store) loadListed(in *treecopy.Dir, f folder, id string) (entry, error) {
	if f != snapshots {
		return s.loadIn(in, f, id)
	}
	noted, failed := s.loadNote(in, id)
	e, err := s.loadIn(in, f, id)
	if isMissing(err) && !isMissing(failed) {
		return noted, failed
	}
	return e, err
}

// checkCut returns an error unless this mount still has the temporary snapshot of a note.
func (s store) checkCut(r record) error {
	d, err := s.openDir(strings.Split(r.Cut, "/")...)
	if err == nil {
		d.Close()
	} else if errors.Is(err, unix.ENOENT) {
		return status.Errorf(codes.DataLoss, "the copy for the snapshot %s has failed or its mount has ended, "+
			"and the moment %s is gone; delete the snapshot, and take another", idForName(r.Name), r.Created.Format(time.RFC3339))
	}
	return retryableError(err)
}

// reportCut lets the requests for a snapshot answer. If it fails, they wait for the copy.
func (c *controller) reportCut(in, draft *treecopy.Dir, o *order) {
	if err := writeNote(in, draft, o.record); err != nil {
		_ = unix.Unlinkat(draft.Fd(), recordName, 0) // otherwise the job fails at its end
		c.Log.Warn("the request waits for the whole copy", "id", idForName(o.Name), "err", err)
		return
	}
	o.job.announceCut(o.record)
}

// finishCut starts the job for a note, which a dead driver may have left.
func (c *controller) finishCut(in *treecopy.Dir, id string) error {
	e, err := c.store.loadNote(in, id)
	if err == nil {
		_, err = c.joinJob(jobKey{snapshots, id}, order{in: snapshots, record: e.record})
	} else if isMissing(err) {
		return nil
	}
	return err
}

// abandonCut deletes the note of a snapshot, with its draft and its temporary snapshot.
func (c *controller) abandonCut(ctx context.Context, id string) error {
	in, err := c.store.openDir(string(snapshots))
	if errors.Is(err, unix.ENOENT) {
		return nil
	} else if err != nil {
		return err
	}
	defer in.Close()
	if !c.store.mayHaveNote(in, id) {
		return nil
	}
	draft, err := tryBeginDraft(ctx, in, id)
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return inProgressError(snapshots, id)
	case errors.Is(err, unix.EEXIST):
		return removeNote(in, id)
	case err != nil:
		return err
	}
	return errors.Join(removeNote(in, id), c.discardDraft(ctx, in, id, draft, false))
}
