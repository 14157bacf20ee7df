package ops

import (
	"context"
	"slices"
	"sync"

	"lcfs/fs/internal/metadata"
	"lcfs/pkg/lcfs"
)

// maxLinkRetries limits linkRetries. A second try may never arrive: its lookup may fail.
const maxLinkRetries = 64

// linkRetries holds the links whose second try the kernel has yet to send.
type linkRetries struct {
	mu   sync.Mutex
	list []linkRetry // oldest first; guarded by mu
}

// linkRetry knows a link by its new name, because the source may be another inode next time.
type linkRetry struct {
	parent lcfs.Ino
	name   string
	turn   metadata.Turn
}

// LinkForKernel is Link for an inode that the kernel has looked up. Another mount may have replaced
// the inode since. An inode must not get a name back, and the request does not say which name the
// program has used. So the kernel has to look that name up again, which it does only once, after
// ESTALE. A turn keeps other mounts from replacing the file again meanwhile.
func (v *Volume) LinkForKernel(ctx context.Context, ino, parent lcfs.Ino, name string) (Attr, error) {
	retry, isSecondTry := v.linkRetries.take(parent, name)
	defer v.db.EndTurn(retry.turn)
	a, err := v.Link(ctx, ino, parent, name)
	if kind := lcfs.KindOf(err); kind != lcfs.Stale && kind != lcfs.NotFound {
		return a, err
	}
	if rec, readErr := ReadRecord(ctx, v.db.Peek, ino); readErr == nil && rec.Nlink == 0 {
		if isSecondTry {
			return a, &lcfs.Error{Op: "link", Kind: lcfs.NotFound, Ino: ino} // as on a local disk
		}
		// This request holds the kernel's lock of parent, so it must not wait behind the turn of a
		// link that needs that lock.
		if !v.linkRetries.hasTurn(parent) {
			// the next file most likely has the same home as ino
			if retry.turn, err = v.db.TakeTurn(ctx, ino, parent); err != nil {
				return a, err
			}
		}
		err = &lcfs.Error{Op: "link", Kind: lcfs.Stale, Ino: ino}
	}
	if !isSecondTry && lcfs.KindOf(err) == lcfs.Stale {
		v.linkRetries.add(linkRetry{parent, name, retry.turn})
	}
	return a, err
}

// IsRemovedFile reports whether an inode is a regular file that has lost its last name.
func IsRemovedFile(a *Attr) bool {
	return a.IsFile() && a.Nlink == 0 && a.Flags&metadata.FlagUnnamed == 0
}

func (r *linkRetries) add(retry linkRetry) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.list) == maxLinkRetries {
		r.list = slices.Delete(r.list, 0, 1)
	}
	r.list = append(r.list, retry)
}

// take removes and returns the retry of a new name, if there is one.
func (r *linkRetries) take(parent lcfs.Ino, name string) (retry linkRetry, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	i := slices.IndexFunc(r.list, func(l linkRetry) bool { return l.parent == parent && l.name == name })
	if i >= 0 {
		retry = r.list[i]
		r.list = slices.Delete(r.list, i, i+1)
	}
	return retry, i >= 0
}

// hasTurn reports whether a link into parent has a turn that may still be running.
func (r *linkRetries) hasTurn(parent lcfs.Ino) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.list, func(l linkRetry) bool { return l.parent == parent && !l.turn.HasExpired() })
}
