package treecopy

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/internal/undoplan"
)

func runShell(t *testing.T, dir, script string) {
	t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

// planSampleSteps fills top, and returns independent steps for that tree.
func planSampleSteps(t *testing.T, top string) map[string]undoplan.Step {
	runShell(t, top, "umask 022; mkdir d like; echo bad >d/f; echo good >old")
	find := func(path string) undoplan.File {
		var dir, is unix.Stat_t
		must(t, unix.Lstat(filepath.Join(top, path, ".."), &dir))
		if err := unix.Lstat(filepath.Join(top, path), &is); !os.IsNotExist(err) {
			must(t, err)
		}
		return undoplan.File{Path: undoplan.Path(path), Dir: dir.Ino, Version: undoplan.Version{
			Ino: is.Ino, Size: is.Size, Mtime: is.Mtim.Nano(), Ctime: is.Ctim.Nano(), Mode: is.Mode}}
	}
	return map[string]undoplan.Step{
		"replace": {Action: undoplan.Copy, From: find("old"), To: find("d/f"), Aside: "aside"},
		"restore": {Action: undoplan.Copy, From: find("old"), To: find("d/free"), Aside: "aside"},
		"move":    {Action: undoplan.Move, From: find("d/f"), To: find("free")},
		"permit":  {Action: undoplan.Permit, Like: new(find("like")), To: find("d")},
		"set aside": {Action: undoplan.Move, From: find("d"), To: find("aside"),
			Inside: []undoplan.Version{find("d/f").Version}},
	}
}

// TestUndoRefusesChangedFiles changes the tree between the plan and a step.
func TestUndoRefusesChangedFiles(t *testing.T) {
	// The kernel's clock for files is coarse, so one chown may leave the ctime as it is.
	const chown = `own() { was=$(stat -c %z $1); while [ "$(stat -c %z $1)" = "$was" ]; do chown $(id -u) $1; done; }; `
	for _, c := range []struct {
		step, change string
		want         error
	}{
		{"replace", "touch d/other", nil},
		{"replace", "echo more >>d/f", ErrChanged},
		{"replace", "cp -p d/f new; mv new d/f", ErrChanged},
		{"replace", "own d/f", ErrChanged},
		{"replace", "rm d/f", ErrChanged},
		{"replace", "touch d/aside", unix.EEXIST},
		{"restore", "touch d/other", nil},
		{"restore", "touch d/free", ErrChanged},
		{"restore", "mv d e; mkdir d", ErrChanged},
		{"restore", "mv d e; ln -s e d", unix.ENOTDIR},
		{"move", "touch d/other", nil},
		{"move", "echo more >>d/f", ErrChanged},
		{"move", "touch free", ErrChanged},
		{"permit", "touch d/other", nil},
		{"permit", "chmod 700 d; touch d/other", ErrChanged},
		{"permit", "own d", ErrChanged},
		{"set aside", "rm d/f", nil},
		{"set aside", "touch d/other", ErrChanged},
		{"set aside", "echo more >>d/f", ErrChanged},
	} {
		t.Run(c.step+" after "+c.change, func(t *testing.T) {
			top := t.TempDir()
			step := planSampleSteps(t, top)[c.step]
			runShell(t, top, chown+c.change)
			before := describeTree(t, top)
			var got error
			u := &Undoer{Copier: NewCopier(nil), Top: openDir(t, top)}
			u.Ended = func(_ undoplan.Step, err error) { got = err }
			must(t, u.RunStages(t.Context(), [][]undoplan.Step{{step}}))
			if !errors.Is(got, c.want) {
				t.Fatalf("the step ends with %v, not %v", got, c.want)
			}
			if got != nil {
				wantTree(t, describeTree(t, top), before)
			}
		})
	}
}
