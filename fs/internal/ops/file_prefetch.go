package ops

import (
	"lcfs/fs/internal/filedata"
	"lcfs/fs/internal/metadata"
	"lcfs/pkg/lcfs"
)

// prefetchNextFiles starts to fetch the small files that will probably follow a program's read at
// offset off.
func prefetchNextFiles(db *metadata.DB, data *filedata.Data, ino lcfs.Ino, off int64) {
	if off != 0 {
		return
	}
	if budget, ok := data.PrefetchBudget(); ok {
		if files := db.NoteRead(ino, metadata.PrefetchBudget(budget)); files != nil {
			data.PrefetchFiles(files.FetchExtents)
		}
	}
}
