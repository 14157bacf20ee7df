package treecopy

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"
)

// TestDraft makes a tree that has its name only at the end, after one that was interrupted has left
// a part, with directories in which nobody may write. Two at once do not touch one another's.
func TestDraft(t *testing.T) {
	dir := t.TempDir()
	d := openDir(t, dir)
	names := func(want ...string) {
		t.Helper()
		list, err := os.ReadDir(dir)
		must(t, err)
		got := []string{}
		for _, e := range list {
			got = append(got, e.Name())
		}
		if len(got) != len(want) {
			t.Fatalf("there are %q, want %q", got, want)
		}
		for i, pattern := range want {
			if ok, _ := filepath.Match(pattern, got[i]); !ok {
				t.Fatalf("there are %q, want %q", got, want)
			}
		}
	}
	begin := func(as string) *Draft {
		t.Helper()
		n, err := d.Draft(t.Context(), as, nil)
		must(t, err)
		must(t, os.Mkdir(filepath.Join(dir, n.Name), 0o755))
		return n
	}

	killed := begin("new")
	makeSampleTree(t, filepath.Join(dir, killed.Name))
	must(t, os.Chmod(filepath.Join(dir, killed.Name), 0o500))
	killed.lock.Close() // as when the process ends
	names(".new.unfinished", ".new.unfinished-*")

	n := begin("new")
	if _, err := os.Lstat(filepath.Join(dir, killed.Name)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("what was left of the first is still there: %v", err)
	}
	waits, stop := context.WithCancel(t.Context())
	if _, err := d.Draft(waits, "new", stop); !errors.Is(err, context.Canceled) {
		t.Errorf("a second one at the same time has ended with %v", err)
	}
	must(t, n.Publish())
	names("new")
	if _, err := d.Draft(t.Context(), "new", nil); !errors.Is(err, unix.EEXIST) {
		t.Errorf("a name that is taken gives %v", err)
	}

	late := begin("other")
	must(t, os.WriteFile(filepath.Join(dir, "other"), nil, 0o600))
	if err := late.Publish(); !errors.Is(err, unix.EEXIST) {
		t.Errorf("a name that was taken meanwhile gives %v", err)
	}
	must(t, late.Discard())
	names("new", "other")
}

// TestDraftWithLostLock: the maker of a draft lives on after it has lost its lock, as on a machine
// that was cut off. It can neither publish the files that its successor is removing, nor remove the
// successor's mark.
func TestDraftWithLostLock(t *testing.T) {
	dir := t.TempDir()
	d := openDir(t, dir)
	old, err := d.Draft(t.Context(), "new", nil)
	must(t, err)
	must(t, os.Mkdir(filepath.Join(dir, old.Name), 0o755))
	const files = 300
	for i := range files {
		must(t, os.WriteFile(filepath.Join(dir, old.Name, strconv.Itoa(i)), nil, 0o600))
	}
	inside, err := d.Dir(old.Name)
	must(t, err)
	defer inside.Close()
	must(t, unix.Flock(int(old.lock.Fd()), unix.LOCK_UN))

	published := make(chan error, 1)
	go func() {
		for t.Context().Err() == nil {
			if left, _ := inside.Names(); len(left) < files {
				break
			}
		}
		published <- old.Publish()
	}()
	next, err := d.Draft(t.Context(), "new", nil)
	must(t, err)
	if <-published == nil {
		t.Fatal("a draft was published while its files were being removed")
	}
	must(t, old.Discard())
	if !next.holdsMark() {
		t.Error("the old maker has removed its successor's mark")
	}
}
