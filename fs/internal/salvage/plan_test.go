package salvage

import (
	"testing"

	"lcfs/fs/internal/filedata"
	"lcfs/fs/internal/metadata"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// TestGuessRecordOfRemovedFile: the lost bytes of a file that a program has removed are saved only
// if the session has ended. Another file may have the inode's number by now.
func TestGuessRecordOfRemovedFile(t *testing.T) {
	const ino = 2
	fid := lcfs.FID{1}
	for name, now := range map[string]meta.Inode{
		"gone":         {},
		"without name": {Ino: ino, FID: fid},
		"another file": {Ino: ino, FID: lcfs.FID{2}, Nlink: 1},
	} {
		for _, ended := range []bool{false, true} {
			w := &incident{LostChanges: &metadata.LostChanges{Ended: ended},
				lost: map[lcfs.Ino][]*filedata.Lost{ino: {{Ino: ino, FID: fid}}}}
			got := New(Config{}).guessRecord(w, metadata.Seen{Rec: meta.Inode{Ino: ino}}, now)
			if isSaved := got.Nlink > 0 && got.FID == fid; isSaved != ended {
				t.Errorf("%s, session ended: %v; saved: %v", name, ended, isSaved)
			}
		}
	}
}
