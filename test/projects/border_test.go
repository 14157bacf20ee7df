package projects

import (
	"encoding/json"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// TestBorder gives inodes a name in another project. Only a rename of a single name may.
func TestBorder(t *testing.T) {
	r := newRig(t)
	dirs := []string{".", "a", "b", "a/inner"}
	for _, dir := range dirs[1:] {
		r.project("create", dir)
	}
	for _, dir := range dirs {
		r.shell(1, "cd "+dir+"; mkdir dir; echo "+dir+" >file; ln -s file link; mkfifo fifo; touch twin; ln twin second")
	}
	for _, from := range dirs {
		for _, to := range dirs {
			if from == to {
				continue
			}
			file, fresh, what := r.path(1, from+"/file"), r.path(1, to+"/new"), " from "+from+" to "+to
			r.wantErr("link"+what, os.Link(file, fresh), unix.EXDEV)
			r.wantErr("rename of a directory"+what, os.Rename(r.path(1, from+"/dir"), fresh), unix.EXDEV)
			r.wantErr("rename of a hard link"+what, os.Rename(r.path(1, from+"/twin"), fresh), unix.EXDEV)
			r.wantErr("exchange with a directory"+what, unix.Renameat2(unix.AT_FDCWD, file, unix.AT_FDCWD,
				r.path(1, to+"/dir"), unix.RENAME_EXCHANGE), unix.EXDEV)
			for _, name := range []string{"/fifo", "/link", "/file"} { // each replaces the one before
				r.Must(r.rename(1, from+name, to+"/new"))
			}
			r.wantContent(to+"/new", []byte(from+"\n"))
			r.Must(errors.Join(r.rename(2, to+"/new", from+"/file"), unix.Mkfifo(r.path(1, from+"/fifo"), 0o644),
				os.Symlink("file", r.path(1, from+"/link"))))
		}
		r.wantContent(from+"/file", []byte(from+"\n"))
	}
	r.shell(1, "rm a/second a/inner/second") // wantCounted counts names
	r.Must(os.Rename(r.path(1, "a/inner"), r.path(1, "a/dir/inner")))
	r.Must(os.Rename(r.path(1, "a"), r.path(1, "dir/a")))
	r.wantCounted("dir/a")
	r.wantCounted("dir/a/dir/inner")
}

// TestSharing moves and copies a file across borders. The copies count, but store no new bytes.
func TestSharing(t *testing.T) {
	const size = 2*mib + 11
	r := newRig(t)
	r.project("create", "a", "--quota", size)
	r.project("create", "b", "--quota", 2*size+100)
	content := r.put(0, "file", size)
	want := r.extents("file")
	r.shell(1, "mv file a; cp a/file b/copy; mv a/file b; cp b/file .")
	for _, name := range []string{"file", "b/copy", "b/file"} {
		r.wantContent(name, content)
		if got := r.extents(name); len(got) == 0 || !slices.Equal(got, want) {
			t.Errorf("%s lies in %v, and the original in %v", name, got, want)
		}
	}
	r.awaitUse("a", 0, 1)
	r.awaitUse("b", 2*size, 3)

	if said := r.shell(1, "! mv file b/third 2>&1"); !strings.Contains(said, "quota exceeded") {
		t.Errorf("mv into a full project says %q", said)
	}
	r.wantContent("file", content)
	r.wantCounted("b")
}

// extent is a run of a file's bytes in a chunk.
type extent struct {
	Offset, Length, At int64
	Chunk              string
}

func (r *rig) extents(name string) []extent {
	r.Helper()
	var info struct{ Extents []extent }
	r.Must(json.Unmarshal(r.run(r.Command("info", "--json", r.path(0, name))), &info))
	return info.Extents
}
