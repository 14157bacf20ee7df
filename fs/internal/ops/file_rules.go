package ops

import (
	"context"
	"time"

	"lcfs/fs/internal/filedata"
	"lcfs/fs/internal/metadata"
	"lcfs/pkg/lcfs"
)

// ruleFinder finds the rules for a file's new bytes: the class of its project, and compression.
type ruleFinder struct {
	db      *metadata.DB
	missing chan lcfs.Ino // files whose rule for compression needs rows from the masters
}

func newRuleFinder(db *metadata.DB) ruleFinder { return ruleFinder{db, make(chan lcfs.Ino, 64)} }

// findCached returns the rules for a write to a file in a project, and never waits. Until the
// mount knows the rule for compression, it writes plain bytes.
func (r ruleFinder) findCached(ino lcfs.Ino, id lcfs.ProjectID) filedata.Rules {
	on, known, load := r.db.CompressionRule(ino)
	rules := filedata.Rules{Compress: on, IsUnsure: !known}
	if load {
		select {
		case r.missing <- ino:
		default: // a later write asks again
		}
	}
	if rooms := r.db.Rooms(); id != 0 && rooms != nil {
		rules.Class = rooms.Class(id)
	}
	return rules
}

// loadCompression returns a file's rule for compression, and may wait for the masters.
func (r ruleFinder) loadCompression(ctx context.Context, ino lcfs.Ino) bool {
	on, _ := r.db.LoadCompressionRule(ctx, ino) // after an error, the bytes stay plain
	return on
}

// loadClass asks the leader for the class of a project's bytes.
func (r ruleFinder) loadClass(ctx context.Context, id lcfs.ProjectID) (lcfs.StorageClass, error) {
	if rooms := r.db.Rooms(); id != 0 && rooms != nil {
		return rooms.AskClass(ctx, id)
	}
	return lcfs.StorageClass{}, nil
}

// loadMissingRules fetches the rows that findCached has lacked, and applies the rule to the
// bytes that are still dirty, until ctx ends.
func (r ruleFinder) loadMissingRules(ctx context.Context, data *filedata.Data) {
	for {
		select {
		case <-ctx.Done():
			return
		case ino := <-r.missing:
			on := r.loadCompression(ctx, ino)
			data.SettleCompression(ino, func() bool { return on })
		}
	}
}

// settleCompression finds the rule for bytes that a program is about to commit, if the write did
// not know it. Compression is not worth a long wait.
func (o *openFiles) settleCompression(ctx context.Context, ino lcfs.Ino) {
	o.data.SettleCompression(ino, func() bool {
		brief, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		return o.rules.loadCompression(brief, ino)
	})
}
