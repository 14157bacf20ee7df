package treecopy

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestRestoreElsewhere has the owner of a directory put a link in its place while root brings back
// what was in it. Owner and mode of then are for the directory, and not for what the link leads to.
func TestRestoreElsewhere(t *testing.T) {
	dir := t.TempDir()
	must(t, os.MkdirAll(dir+"/past/sub", 0o755))
	must(t, os.MkdirAll(dir+"/now/sub", 0o755))
	must(t, os.Mkdir(dir+"/others", 0o700))
	must(t, os.WriteFile(dir+"/past/sub/file", nil, 0o644))
	must(t, os.Chmod(dir+"/past/sub", 0o777))
	moved := false
	r := &Restorer{Copier: NewCopier(func(err error) { t.Log(err) }), Kept: ".kept", Told: func(_ Outcome, path string) {
		if !moved && filepath.Base(path) == "file" {
			moved = true
			must(t, os.Rename(dir+"/now/sub", dir+"/now/away"))
			must(t, os.Symlink(dir+"/others", dir+"/now/sub"))
		}
	}}
	if err := r.All(context.Background(), openDir(t, dir+"/past"), openDir(t, dir+"/now")); err != nil {
		t.Log(err)
	}
	if !moved {
		t.Fatal("nothing was brought back")
	}
	var st unix.Stat_t
	must(t, unix.Lstat(dir+"/others", &st))
	if mode := st.Mode & 0o7777; mode != 0o700 {
		t.Errorf("a directory that was not to be restored has the mode %o now, not 700", mode)
	}
}

// TestRestoreOnlyPlanned has another user move directories and files between root's dry run and the
// real run. The real run changes nothing outside the plan.
func TestRestoreOnlyPlanned(t *testing.T) {
	dir := t.TempDir()
	for _, d := range []string{"/past/sub", "/now/sub", "/now/others"} {
		must(t, os.MkdirAll(dir+d, 0o755))
	}
	for _, name := range []string{"missing", "planned", "moved"} {
		must(t, os.WriteFile(dir+"/past/sub/"+name, nil, 0o644))
	}
	must(t, os.WriteFile(dir+"/past/planned", nil, 0o644))
	must(t, os.WriteFile(dir+"/now/sub/moved", []byte("other content"), 0o600))
	plan := Plan{}
	run := func(dry bool) (failed int) {
		r := &Restorer{Copier: NewCopier(func(err error) {
			t.Log(err)
			failed++
		}), Dry: dry, Plan: plan, Kept: ".kept", Told: func(Outcome, string) {}}
		must(t, r.All(context.Background(), openDir(t, dir+"/past"), openDir(t, dir+"/now")))
		return failed
	}
	if n := run(true); n > 0 {
		t.Fatalf("%d were not looked at", n)
	}
	must(t, os.Rename(dir+"/now/sub", dir+"/now/away"))
	must(t, os.Rename(dir+"/now/others", dir+"/now/sub"))
	must(t, os.WriteFile(dir+"/now/sub/moved", []byte("letter"), 0o600))
	if n := run(false); n != 3 {
		t.Errorf("%d files were refused, not 3", n)
	}
	got := map[string]bool{}
	for path := range describeTree(t, dir+"/now") {
		got[path] = true
	}
	if want := map[string]bool{"": true, "/planned": true, "/sub": true, "/sub/moved": true, "/away": true,
		"/away/moved": true}; !maps.Equal(got, want) {
		t.Errorf("it made %v, not %v", got, want)
	}
}

// TestRestoreSameTime restores sparse files whose sizes and times are those of the snapshot. A file
// that an earlier run has kept must not pass for the old content either.
func TestRestoreSameTime(t *testing.T) {
	const far = 8 << 20
	dir := t.TempDir()
	write := func(name string, off int64, text string) {
		must(t, os.MkdirAll(filepath.Dir(dir+name), 0o755))
		f, err := os.OpenFile(dir+name, os.O_CREATE|os.O_WRONLY, 0o644)
		must(t, err)
		_, err = f.WriteAt([]byte(text), off)
		must(t, errors.Join(err, f.Truncate(far), f.Close(), os.Chtimes(dir+name, time.Unix(1, 0), time.Unix(1, 0))))
	}
	for _, name := range []string{"same", "start", "hole"} {
		write("/past/"+name, 0, "good")
		write("/now/"+name, 0, "good")
	}
	write("/now/start", 0, "evil")
	write("/now/start.kept-earlier", 0, "vile")
	write("/now/hole", far/2, "evil")
	for _, want := range []map[string]Outcome{
		{"same": Stays, "start": Replaced, "hole": Replaced},
		{"same": Stays, "start": Stays, "hole": Stays},
	} {
		got := map[string]Outcome{}
		r := &Restorer{Copier: NewCopier(func(err error) { t.Error(err) }), Compared: Comparisons{}, Kept: ".kept",
			Told: func(o Outcome, path string) { got[filepath.Base(path)] = o }}
		must(t, r.All(context.Background(), openDir(t, dir+"/past"), openDir(t, dir+"/now")))
		if !maps.Equal(got, want) {
			t.Errorf("the outcomes are %v, not %v", got, want)
		}
	}
}
