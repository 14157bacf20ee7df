package metadata

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

// installedAtOnce is the number of a listing's records that are verified without releasing the
// lock.
const installedAtOnce = 100

type fewInodesKey struct{}

// ForFewInodes returns a context for operations that need few inodes of a large directory, or that
// read them in batches. Only the first page of a listing then comes with its inodes.
func ForFewInodes(ctx context.Context) context.Context {
	return context.WithValue(ctx, fewInodesKey{}, true)
}

// fetchListing reads all names of a directory and the records of their inodes, unless the directory
// is vast. If other mounts keep changing the directory, fetchListing accepts the third listing
// without the digest. Each name is still verified by its tag. Names created or removed meanwhile
// may or may not appear, as POSIX allows.
func (f *fetcher) fetchListing(ctx context.Context, ino lcfs.Ino) error {
	if joined, err := f.joinPrefetch(ctx, ino); joined {
		return err
	}
	return f.readWhenIdle(ctx, ino, func(n *Node) error {
		for try := 1; ; try++ {
			done, err := f.fetchListingOnce(ctx, n, ino, try == 3)
			if err != nil || done {
				return err
			}
		}
	})
}

// fetchListingOnce reads all pages. done is false if the directory changed between pages and accept
// is not set.
func (f *fetcher) fetchListingOnce(ctx context.Context, n *Node, ino lcfs.Ino, accept bool) (done bool, err error) {
	var after []byte
	var sum seal.Digest
	var version uint64
	changed := false
	all, most := map[string]entry{}, f.cache.maxNames/2
	for more := true; more; {
		page := uint32(min(pageSize, most+1))
		inodes := after == nil || ctx.Value(fewInodesKey{}) == nil
		rows, ok, err := f.fetchListingPage(ctx, n, ino, &wire.List{After: after, Limit: page, Inodes: inodes,
			Subdirs: inodes && f.isFar()})
		if err != nil || !ok {
			return true, err
		}
		more = rows.More && len(rows.Dentries) > 0
		if version == 0 {
			version = n.Rec.V
		}
		changed = changed || n.Rec.V != version
		if changed && !accept {
			return false, nil
		}
		if after, err = f.decryptPage(n, ino, rows, after, all, &sum); err != nil {
			return false, err
		}
		if len(all) > most || more && estimateNameCount(len(all), after) > most {
			f.cache.mu.Lock()
			defer f.cache.mu.Unlock()
			n.wide, n.vast = true, true
			return true, nil
		}
	}
	f.cache.mu.Lock()
	defer f.cache.mu.Unlock()
	if !changed && sum != n.sums.Rows {
		return false, digestMismatchError(ino)
	}
	if f.cache.nodes[ino] == n {
		n.setAllNames(all)
		n.loose = changed
	}
	return true, nil
}

// setAllNames makes a directory complete.
func (n *Node) setAllNames(all map[string]entry) {
	n.names, n.entries, n.complete, n.vast, n.sieve, n.earlier = all, len(all), true, false, nil, nil
}

func digestMismatchError(ino lcfs.Ino) error {
	return &lcfs.Error{Op: "list directory", Kind: lcfs.Corrupt, Ino: ino,
		Err: lcfs.Errorf("verify", lcfs.Corrupt, "names are missing or are not those that were written")}
}

// estimateNameCount estimates the number of names in a directory that has count names up to the
// sealed name last. Sealed names are evenly distributed.
func estimateNameCount(count int, last []byte) int {
	if count < pageSize/2 { // too few for an estimate
		return 0
	}
	return int(float64(count) / (float64(cookieOf(last)) / (1 << 63)))
}

// fetchListingPage reads a page of a directory that the caller keeps busy, and installs the
// directory's record and the other records in the answer. It returns false if the operation must
// start again; see refreshNode.
func (f *fetcher) fetchListingPage(ctx context.Context, n *Node, ino lcfs.Ino, l *wire.List) (*wire.Rows, bool, error) {
	l.Ino = uint64(ino)
	rows, at, err := f.getRows(ctx, &wire.Get{Inodes: []uint64{uint64(ino)}, List: l})
	if err != nil {
		return nil, false, err
	}
	own := &wire.Rows{Grants: rows.Grants}
	if i := slices.IndexFunc(rows.Inodes, func(row []byte) bool { return inoOf(row) == ino }); i >= 0 {
		own.Inodes = rows.Inodes[i : i+1]
	}
	f.cache.mu.Lock()
	defer f.cache.mu.Unlock()
	if ok, err := f.cache.refreshNode(n, ino, own, at); err != nil || !ok {
		return nil, false, err
	}
	return rows, true, f.cache.installManyInodes(rows, at)
}

// installManyInodes is installInodes for a long answer. mu is held, but other operations run in
// between.
func (c *cache) installManyInodes(rows *wire.Rows, at uint64) error {
	for part := range slices.Chunk(rows.Inodes, installedAtOnce) {
		c.mu.Unlock()
		c.mu.Lock()
		if err := c.installInodes(&wire.Rows{Inodes: part, Grants: rows.Grants}, at, nil); err != nil {
			return err
		}
	}
	return nil
}

func inoOf(row []byte) lcfs.Ino {
	rec, err := meta.ParseInode(row)
	if err != nil {
		return 0
	}
	return rec.Ino
}

// decryptPage decrypts the names of a page into all, adds them to sum, and returns the last sealed
// name. The page must begin behind the sealed name after. The caller keeps n busy, so its keys and
// FID do not change.
func (f *fetcher) decryptPage(n *Node, ino lcfs.Ino, rows *wire.Rows, after []byte, all map[string]entry,
	sum *seal.Digest) ([]byte, error) {
	k, err := f.cache.rowKeysOf(&n.Rec)
	if err != nil {
		return nil, err
	}
	return decryptNames(k, ino, n.Rec.FID, rows.Dentries, after, all, sum)
}

func decryptNames(k rowKeys, ino lcfs.Ino, fid lcfs.FID, rows [][]byte, after []byte, all map[string]entry,
	sum *seal.Digest) ([]byte, error) {
	for _, b := range rows {
		e, err := decryptDentry(k, ino, fid, b)
		if err != nil {
			return nil, err
		}
		name, err := e.key.OpenName(fid, e.Name)
		if err == nil && bytes.Compare(e.Name, after) <= 0 {
			err = errors.New("names out of order")
		} else if _, twice := all[name]; err == nil && twice {
			err = errors.New("a name that stands there twice")
		}
		if err != nil {
			return nil, &lcfs.Error{Op: "list directory", Kind: lcfs.Corrupt, Ino: ino, Err: err}
		}
		sum.Add(e.digestTerm(fid))
		all[name] = e
		after = e.Name
	}
	return after, nil
}

// Listing returns the Tx.ContentVersion of a directory if the kernel may cache its names, and
// otherwise 0.
func (v *DB) Listing(dir lcfs.Ino) uint64 {
	v.mu.Lock()
	defer v.mu.Unlock()
	n, tx := v.nodes[dir], &Tx{v: v}
	if n == nil || n.gone {
		return 0
	}
	tx.noteKernelTrust(n)
	if tx.KernelTrust() == 0 {
		return 0
	}
	return tx.ContentVersion(n)
}

// Known returns the inode under a cached name, or 0 if the name is not cached.
func (v *DB) Known(dir lcfs.Ino, name string) lcfs.Ino {
	v.mu.Lock()
	defer v.mu.Unlock()
	if n := v.nodes[dir]; n != nil {
		return n.names[name].Ino
	}
	return 0
}
