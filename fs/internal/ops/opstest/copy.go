package opstest

import (
	"context"
	"fmt"
	"maps"

	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
)

// copy copies a range of one file into another, or elsewhere into itself.
func (w *Worker) copy(_ *node, _ string, to *node) (string, lcfs.Kind, error) {
	dir, name := w.pickName()
	from := dir.children[name]
	if from == nil || to == nil || !from.isFile() || !to.isFile() {
		return "", 0, nil
	}
	ctx := context.Background()
	src, err := w.at.Open(ctx, from.ino, false)
	if err != nil {
		return "open", 0, err
	}
	defer w.at.Release(from.ino)
	dst, err := w.at.Open(ctx, to.ino, false)
	if err != nil {
		return "open", 0, err
	}
	defer w.at.Release(to.ino)
	off, at, n := w.randomOffset(), w.randomOffset(), int64(1+w.rnd.IntN(80))*cell
	if w.rnd.IntN(2) == 0 {
		n += lcfs.WindowSize
	}
	done, err := w.at.Copy(ctx, ops.Source{Ino: from.ino, FID: src.FID}, off, dst, at, n)
	what := fmt.Sprintf("copy of %d bytes at %d of %d to %d,", n, off, from.ino, at)
	if from == to && off < at+n && at < off+n {
		return what, lcfs.Invalid, err
	}
	if lcfs.KindOf(err) == lcfs.Unsupported { // the kernel would read and write
		return what, 0, nil
	}
	if want := max(0, min(n, from.size-off)); err == nil && done != want {
		err = fmt.Errorf("%d copied, not %d", done, want)
	}
	if done > 0 {
		cells := maps.Clone(from.cells)
		maps.DeleteFunc(to.cells, func(o int64, _ uint32) bool { return o >= at && o < at+done })
		for o, stamp := range cells {
			if o >= off && o < off+done {
				to.cells[o-off+at] = stamp
			}
		}
		to.size = max(to.size, at+done)
	}
	if err == nil {
		err = w.at.FlushFile(ctx, dst)
	}
	return what, 0, err
}
