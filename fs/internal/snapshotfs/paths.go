package snapshotfs

import (
	"context"
	"path"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

const maxDepth = 1024 // rows of different moments may form a circle

var (
	errHidden = lcfs.Errorf("find path", lcfs.AccessDenied, "the user may not look the directory up")
	errNoName = lcfs.Errorf("find path", lcfs.Stale, "the directory has no name")
)

// PathFinder finds the present paths of directories for one user. It reads committed rows, so it
// recalls no lease. It reads each row once, and is safe for concurrent use.
type PathFinder struct {
	rows  *ops.Reader
	db    *metadata.DB
	top   lcfs.Ino
	user  *User
	guess func(dir lcfs.Ino) string
}

// NewPathFinder returns a PathFinder for paths that begin at top. user is nil for root. guess
// returns the probable name of a directory, or "". A right guess saves the listing of the parent.
func (s *Snapshots) NewPathFinder(top lcfs.Ino, user *User, guess func(dir lcfs.Ino) string) *PathFinder {
	db := s.newDB(present)
	return &PathFinder{rows: ops.NewReader(db, nil, nil), db: db, top: top, user: user, guess: guess}
}

// Find returns the path of a directory, "." for the top. The user must be allowed to search each
// directory above it. Unless the user knows the path already, that also takes the right to list
// each name of which they are not the owner. Kind AccessDenied: the user lacks a right, or the
// directory lies outside the top.
func (f *PathFinder) Find(ctx context.Context, dir lcfs.Ino, isKnown bool) (string, error) {
	below := "."
	for range maxDepth {
		if dir == f.top {
			return below, nil
		}
		if dir == f.db.RootIno() {
			return "", errHidden
		}
		rec, err := ops.ReadRecord(ctx, f.db.Peek, dir)
		if err != nil {
			return "", err
		}
		if err := f.checkRights(ctx, &rec, isKnown); err != nil {
			return "", err
		}
		name, err := f.findName(ctx, &rec)
		if err != nil {
			return "", err
		}
		dir, below = rec.Parent, path.Join(name, below)
	}
	return "", errNoName
}

// checkRights returns errHidden if the parent of a directory hides its name from the user.
func (f *PathFinder) checkRights(ctx context.Context, dir *meta.Inode, isKnown bool) error {
	if f.user == nil {
		return nil
	}
	need := uint16(maySearch)
	if !isKnown && dir.UID != f.user.UID {
		need |= mayRead
	}
	rec, err := ops.ReadRecord(ctx, f.db.Peek, dir.Parent)
	if err != nil {
		return err
	}
	isAdmitted := uint16(rec.Mode>>6)&need == need
	if rec.UID != f.user.UID {
		list, err := readAccessList(ctx, f.db, rec.Ino)
		if err != nil {
			return err
		}
		isAdmitted = ops.AdmitsNonOwner(&rec, list, f.user.UID, f.user.Groups(), need)
	}
	if !isAdmitted {
		return errHidden
	}
	return nil
}

// findName returns the name of a directory in its parent. It reads only the first part of a vast
// parent.
func (f *PathFinder) findName(ctx context.Context, dir *meta.Inode) (string, error) {
	if dir.Nlink == 0 {
		return "", errNoName
	}
	if name := f.guess(dir.Ino); name != "" {
		if a, err := f.rows.Lookup(ctx, dir.Parent, name); err == nil && a.Ino == dir.Ino {
			return name, nil
		}
	}
	var part metadata.DirCursor
	if err := f.rows.Next(metadata.ForFewInodes(ctx), dir.Parent, &part); err != nil {
		return "", err
	}
	for _, e := range part.Page {
		if e.Ino == dir.Ino {
			return e.Name, nil
		}
	}
	return "", errNoName
}
