package metadata

import (
	"context"
	"errors"
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

// knownWindows holds the windows of a file as of one version of its record, except the windows that
// a refused change touched. rows is always the digest of exactly these windows. So if an update
// makes rows match a record, the windows are the ones that were written.
type knownWindows struct {
	fid     lcfs.FID
	windows windows
	rows    seal.Digest
	v       uint64
	part    bool // some windows were dropped
}

// cachedWindows returns the cached windows of a file, as of the current version or an earlier one.
// It returns nil if there are none.
func (n *Node) cachedWindows() *knownWindows {
	if n.gone || !n.listed || !n.Rec.IsFile() {
		return n.known
	}
	return &knownWindows{fid: n.Rec.FID, windows: n.windows, rows: n.sums.Rows, v: n.Rec.V}
}

// saveWindows saves the windows of a node that is about to be dropped because another mount has
// changed the inode. The next node of the inode inherits the windows that the refused batch did not
// touch.
func (c *cache) saveWindows(n *Node, b *batch) {
	k := n.cachedWindows()
	if k == nil || len(k.windows.of) <= 1 || n.batch != b || len(n.resealed) > 0 {
		return
	}
	if len(c.savedWindows) >= maxKept {
		clear(c.savedWindows)
	}
	if n.listed {
		// older than the batch's base version: the dropped windows are missing even if the file is
		// unchanged
		k.v = max(n.Rec.V, 2) - 2
	}
	for e := range b.extents {
		if e.Ino == n.Rec.Ino {
			k.dropWindow(windowIndexAt(e.Off))
		}
	}
	c.savedWindows[n.Rec.Ino] = k
}

const maxKept = 64 // inodes whose windows or names wait for a new record

func (k *knownWindows) dropWindow(i uint32) {
	w := k.windows.of[i]
	switch {
	case w == nil:
		return
	case i == 0:
		k.rows.Sub(w.sumExtentDigests(k.fid))
	case w.v != 0:
		k.rows.Sub(w.recordDigest(k.fid, i))
	}
	k.windows.taken -= w.storedBytes()
	k.windows.order = nil
	delete(k.windows.of, i)
	k.part = true
}

// inheritWindows passes the earlier windows to a file that has a new record. If the digest is
// unchanged, the windows are still current.
func (n *Node) inheritWindows(k *knownWindows) {
	if n.listed || k == nil || k.fid != n.Rec.FID {
		return
	}
	if k.rows == n.sums.Rows {
		n.installWindows(k.windows)
	} else {
		n.known = k
	}
}

// installWindows gives a file windows that match the digest in its record. The record may have a
// newer key than the windows. Window 0 shares that key, and must then be empty, or the digest would
// not match.
func (n *Node) installWindows(ws windows) {
	if w := ws.of[0]; w != nil {
		w.key = n.key
	}
	n.windows, n.listed, n.known = ws, true, nil
}

// Levels of a request for a file's windows. Each level is tried if the previous one is not enough.
const (
	askOne     = iota // the extents of the wanted window
	askChanged        // also the list of windows that changed since the cached version
	askFirst          // also the extents of window 0, which are part of the file's digest
	askAll            // everything: nothing is cached, or the masters no longer know the changes
)

const maxAll = 4 // requests for everything, before the answers count as corrupt

// windowFetch updates the cached windows of a file, and reads the extents of one window. Other
// mounts may keep changing the file, so the answers may come from different moments. windowFetch
// asks for the changes in between, fewer each time, until nothing is missing. No answer has to be
// complete or true: the rows are used only once they and the cached windows match the digest in the
// latest record. One goroutine uses a windowFetch, and keeps the node busy.
type windowFetch struct {
	f       *fetcher
	n       *Node
	ino     lcfs.Ino
	fid     lcfs.FID
	want    uint32
	ask     int
	all     int          // number of requests for everything
	known   knownWindows // not changed before installIfVerified
	since   uint64       // changes after this version may be missing
	changed map[uint32]*window
	rows    seal.Digest   // digest of known, updated with changed
	extents []meta.Extent // of the wanted window, unless that is window 0
	read    uint64        // version of the file when extents was read
}

// fetchWindow reads the extents of one window, and the list of all windows unless it is cached.
func (f *fetcher) fetchWindow(ctx context.Context, ino lcfs.Ino, i uint32) error {
	if f.fetchBesidePendingChange(ctx, ino) {
		return nil
	}
	return f.readWhenIdle(ctx, ino, func(n *Node) error {
		l := &windowFetch{f: f, n: n, ino: ino, want: i, ask: askAll}
		f.cache.mu.Lock()
		l.fid = n.Rec.FID
		if k := n.cachedWindows(); k != nil {
			l.begin(*k)
			l.ask = askChanged
		}
		if n.listed {
			l.ask = askOne
		}
		f.cache.mu.Unlock()
		for range maxTries {
			if done, err := l.tryFetch(ctx); done || err != nil {
				return err
			}
		}
		return l.corruptError("no two answers fit together")
	})
}

func (l *windowFetch) begin(k knownWindows) {
	l.known, l.since, l.rows, l.changed = k, k.v, k.rows, map[uint32]*window{}
}

func (l *windowFetch) corruptError(why string) error {
	return &lcfs.Error{Op: "read extents", Kind: lcfs.Corrupt, Ino: l.ino, Err: errors.New(why)}
}

// tryFetch makes one attempt. done is true if the attempt succeeded, or if the operation must start
// again anyway.
func (l *windowFetch) tryFetch(ctx context.Context) (done bool, err error) {
	if l.ask == askAll {
		if l.all++; l.all > maxAll {
			return false, l.corruptError("windows are not those that were written")
		}
		l.begin(knownWindows{fid: l.fid, windows: newWindows()})
	}
	windows := l.windowsToRequest()
	rows, at, err := l.requestWindows(ctx, windows)
	if err != nil || rows == nil {
		return err == nil, err
	}
	began := recordVersionIn(rows, l.ino)
	keys, err := l.refreshRecord(rows, at)
	if err != nil || keys == nil {
		return err == nil, err
	}
	for _, w := range windows {
		if err := l.collectExtents(w.Index, rows.Extents, keys.recordKey(), began); err != nil {
			return false, err
		}
	}
	for from := uint32(1); ; {
		next, err := l.collectWindowRecords(keys, rows.Windows)
		if err != nil {
			return false, err
		}
		if len(rows.Windows) < lcfs.MaxCommandRows || next == 0 {
			return l.installIfVerified(began)
		}
		if next <= from {
			return false, l.corruptError("windows out of order")
		}
		from = next
		rows, at, err = l.f.getRows(ctx, &wire.Get{Inodes: []uint64{uint64(l.ino)},
			WindowLists: l.changedWindowsQuery(from)})
		if err != nil {
			return false, err
		}
		if keys, err = l.refreshRecord(rows, at); err != nil || keys == nil {
			return err == nil, err
		}
	}
}

// windowsToRequest returns the windows whose extents are requested at level l.ask.
func (l *windowFetch) windowsToRequest() (windows []*wire.WindowRef) {
	if l.ask < askAll {
		windows = append(windows, &wire.WindowRef{Ino: uint64(l.ino), Index: l.want})
	}
	if l.ask == askAll || l.ask == askFirst && l.want > 0 {
		windows = append(windows, &wire.WindowRef{Ino: uint64(l.ino)})
	}
	return windows
}

// requestWindows requests the extents of windows, and the list of windows if l.ask needs it. It may
// prefetch the extents of small files in the same directory. rows is nil if the operation must
// start again.
func (l *windowFetch) requestWindows(ctx context.Context, windows []*wire.WindowRef) (
	rows *wire.Rows, at uint64, err error) {
	g := &wire.Get{Inodes: []uint64{uint64(l.ino)}, Windows: slices.Clone(windows)}
	if l.ask > askOne {
		g.WindowLists = l.changedWindowsQuery(1)
	}
	var beside []lcfs.Ino
	if l.want == 0 {
		l.f.cache.mu.Lock()
		beside = l.f.siblingsToPrefetch(l.n)
		l.f.cache.mu.Unlock()
	}
	g.Windows = append(g.Windows, firstWindowsOf(beside)...)
	if rows, at, err = l.f.getRows(ctx, g); err != nil {
		return nil, 0, err
	}
	if same, err := l.fetchRemainingExtents(ctx, windows, rows); err != nil || !same {
		return nil, 0, err
	}
	extents := extentsByFile(rows)
	l.f.cachePrefetchedExtents(beside, extents)
	rows.Extents = extents[l.ino]
	return rows, at, nil
}

// fetchRemainingExtents reads the remaining extents if they did not fit into one answer. It reports
// whether the file stayed unchanged meanwhile.
func (l *windowFetch) fetchRemainingExtents(ctx context.Context, windows []*wire.WindowRef,
	rows *wire.Rows) (same bool, err error) {
	for rows.More && len(rows.Extents) > 0 {
		end := rows.Extents[len(rows.Extents)-1]
		if lcfs.Ino(end.Ino) != l.ino { // only prefetched extents are missing
			return true, nil
		}
		last, err := meta.ParseExtent(end.Row)
		if err != nil {
			return false, err
		}
		for len(windows) > 1 && windows[0].Index != windowIndexAt(last.Off) {
			windows = windows[1:]
		}
		g := &wire.Get{Inodes: []uint64{uint64(l.ino)},
			Windows: []*wire.WindowRef{{Ino: uint64(l.ino), Index: windows[0].Index, From: last.Off + 1}}}
		g.Windows = append(g.Windows, windows[1:]...)
		next, at, err := l.f.getRows(ctx, g)
		if err != nil {
			return false, err
		}
		if recordVersionIn(next, l.ino) != recordVersionIn(rows, l.ino) {
			_, err = l.refreshRecord(next, at) // shows the operation that another mount writes
			return false, err
		}
		rows.Extents, rows.Chunks = append(rows.Extents, next.Extents...), append(rows.Chunks, next.Chunks...)
		rows.More = next.More && len(next.Extents) > 0
	}
	return true, nil
}

// changedWindowsQuery requests the windows from number from on that changed after l.since; all of
// them if l.since is 0.
func (l *windowFetch) changedWindowsQuery(from uint32) []*wire.WindowRef {
	return []*wire.WindowRef{{Ino: uint64(l.ino), Index: from, From: int64(l.since)}}
}

// refreshRecord installs the record of the file and returns the keys for its rows. It returns nil
// if the operation must start again.
func (l *windowFetch) refreshRecord(rows *wire.Rows, at uint64) (rowKeys, error) {
	c := l.f.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	if ok, err := c.refreshNode(l.n, l.ino, rows, at); err != nil || !ok {
		return nil, err
	}
	l.f.chunks.put(rows.Chunks)
	return c.rowKeysOf(&l.n.Rec)
}

// latestWindow returns the latest known state of window i.
func (l *windowFetch) latestWindow(i uint32) *window {
	if w := l.changed[i]; w != nil {
		return w
	}
	return l.known.windows.of[i]
}

// collectExtents collects the extents of window i from rows.
func (l *windowFetch) collectExtents(i uint32, rows []*wire.FileRow, key *seal.Keys, v uint64) error {
	var list []meta.Extent
	for _, r := range rows {
		e, err := meta.ParseExtent(r.Row)
		if err != nil {
			return err
		}
		if windowIndexAt(e.Off) != i {
			continue
		}
		if len(list) > 0 && e.Off < list[len(list)-1].Range().End() {
			return l.corruptError("extents out of order")
		}
		list = append(list, e)
	}
	if i > 0 {
		l.extents, l.read = list, v
		return nil
	}
	w := &window{rows: newExtentList(list), loaded: true, key: key}
	w.stored = sumExtentBytes(list)
	if old := l.latestWindow(0); old != nil {
		l.rows.Sub(old.sumExtentDigests(l.fid))
	}
	l.rows.Add(w.sumExtentDigests(l.fid))
	l.changed[0] = w
	return nil
}

// collectWindowRecords verifies the records of windows from 1 on, and substitutes them in the
// digest. It returns the number after the last window, or 0 if rows is empty.
func (l *windowFetch) collectWindowRecords(keys rowKeys, rows [][]byte) (next uint32, err error) {
	for _, b := range rows {
		row, err := meta.ParseWindow(b)
		if err != nil {
			return 0, err
		}
		if row.Index == 0 {
			return 0, l.corruptError("window 0 has a record")
		}
		next = row.Index + 1
		old := l.latestWindow(row.Index)
		if old != nil && old.v == row.V {
			continue
		}
		w, err := verifyWindowRecord(keys, l.fid, &row)
		if err != nil {
			return 0, err
		}
		if old != nil && old.v != 0 {
			l.rows.Sub(old.recordDigest(l.fid, row.Index))
		}
		l.rows.Add(w.recordDigest(l.fid, row.Index))
		l.changed[row.Index] = w
	}
	return next, nil
}

// installIfVerified caches the fetched windows if they match the digest of the latest record.
// Otherwise it prepares the next request.
func (l *windowFetch) installIfVerified(began uint64) (done bool, err error) {
	w, whole := l.latestWindow(l.want), false
	if w != nil && !w.loaded {
		read := window{rows: newExtentList(l.extents), key: w.key}
		whole = read.sumExtentDigests(l.fid) == w.digest
	}
	c, n := l.f.cache, l.n
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.nodes[l.ino] != n:
		return true, nil
	case l.rows == n.sums.Rows:
	case began != n.Rec.V:
		l.since, l.ask = began, askFirst
		return false, nil
	case l.ask < askAll && (l.known.v != began || l.known.part):
		l.ask++
		return false, nil
	default:
		return false, l.corruptError("extents are not those that were written")
	}
	for i, w := range l.changed {
		l.known.windows.put(i, w)
	}
	n.installWindows(l.known.windows)
	if whole {
		n.windows.loadExtents(l.want, l.extents)
	} else if w != nil && !w.loaded && l.read == n.Rec.V {
		return false, l.corruptError("extents of a window are not those that were written")
	}
	return true, nil
}

func sumExtentBytes(extents []meta.Extent) (sum int64) {
	for _, e := range extents {
		sum += int64(e.Len)
	}
	return sum
}
