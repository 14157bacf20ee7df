package filecmd

import (
	"context"
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/fs"
	"lcfs/internal/undoplan"
	"lcfs/internal/when"
)

func TestBeginOfDamage(t *testing.T) {
	now := time.Now()
	for _, c := range []struct {
		since, snapshot string
		taken, want     time.Time
	}{
		{"1h", "s", now.Add(-2 * time.Hour), now.Add(-time.Hour)},
		{"3h", "", now.Add(-2 * time.Hour), now.Add(-3 * time.Hour)},
		{"s", "s", now.Add(-2 * time.Hour), now.Add(-2 * time.Hour)},
		{"s", "s", now.Add(time.Hour), time.Time{}},
	} {
		name, got, err := findBegin(when.Since(c.since, now), []when.Snapshot{{Name: "s", Taken: c.taken}}, now)
		if !got.Equal(c.want) || name != c.snapshot || err != nil {
			t.Errorf("--since %s with a snapshot of %v begins at %q, %v, want %v; %v", c.since, c.taken, name, got,
				c.want, err)
		}
	}
	for _, since := range []string{"typo", "2999-01-01"} {
		if _, _, err := findBegin(when.Since(since, now), nil, now); err == nil {
			t.Errorf("--since %s is accepted", since)
		}
	}
}

// TestSinceOfBriefSnapshot wants a printed time that means the snapshot, and outlasts it.
func TestSinceOfBriefSnapshot(t *testing.T) {
	minute := time.Now().Truncate(time.Minute).Add(-time.Minute)
	all := []when.Snapshot{{Name: "hourly", Taken: minute.Add(-time.Hour)},
		{Name: ".recent-1", Taken: minute.Add(1234 * time.Microsecond), Recent: true},
		{Name: "clean-up-1", Taken: minute.Add(time.Second / 2), Expires: minute.Add(time.Hour)}}
	for i, base := range all[1:] {
		for _, given := range []string{base.Name, minute.Format("15:04"), ""} {
			text := strings.Trim(quoteSince(when.Since(given, time.Now()), base), "'")
			since := when.Since(text, time.Now())
			chosen, err := since.Choose(all)
			if chosen != i+1 || since.Time.Sub(base.Taken).Abs() > time.Millisecond {
				t.Errorf("--since %q at %s becomes %s, which means snapshot %d; %v", given, base.Name, text, chosen, err)
			}
		}
	}
}

// idleMount has no open files. It takes a snapshot with the versions in saved, unless that is nil.
type idleMount struct {
	asideJudge
	saved map[uint64]undoplan.Version
	taken int
}

func (*idleMount) FindOpen(context.Context, daemon.Request, []uint64) (map[uint64]string, error) {
	return nil, nil
}

func (m *idleMount) TakeCleanUpSnapshot(context.Context, daemon.Request) (fs.SnapshotInfo, error) {
	if m.saved == nil {
		return fs.SnapshotInfo{}, daemon.ErrOlder
	}
	m.taken++
	return fs.SnapshotInfo{Name: "clean-up-1", Expires: time.Now()}, nil
}

func (m *idleMount) FindSaved(context.Context, daemon.Request, undoplan.SavedRequest) (map[uint64]undoplan.Version,
	error) {
	return m.saved, nil
}

// planRemoval makes a directory and some files, and plans to remove them all. The snapshot has only
// the file "same" as it is.
func planRemoval(t *testing.T) (*cleanUp, *idleMount) {
	top, m := t.TempDir(), &idleMount{saved: map[uint64]undoplan.Version{}}
	c := &cleanUp{cmd: &cobra.Command{}, process: m, place: daemon.Request{Mount: top}}
	for _, name := range []string{"absent", "dir", "omitted", "older", "same", "shorter"} {
		at, verdict, err := top+"/"+name, undoplan.IsDamage, error(nil)
		if name == "dir" {
			verdict, err = undoplan.IsDirectory, os.Mkdir(at, 0o700)
		} else {
			err = os.WriteFile(at, []byte("x"), 0o600)
		}
		var parent, is unix.Stat_t
		if err := errors.Join(err, unix.Stat(top, &parent), unix.Stat(at, &is)); err != nil {
			t.Fatal(err)
		}
		v := undoplan.Version{Ino: is.Ino, Size: is.Size, Mtime: is.Mtim.Nano(), Ctime: is.Ctim.Nano(), Mode: is.Mode}
		c.files = append(c.files, undoplan.AsideFile{Verdict: verdict,
			File: undoplan.File{Path: undoplan.Path(name), Dir: parent.Ino, Version: v}})
		switch name {
		case "absent", "dir":
			continue
		case "omitted":
			v = undoplan.Version{}
		case "older":
			v.Ctime--
		case "shorter":
			v.Size--
		}
		m.saved[is.Ino] = v
	}
	c.cmd.Flags().Bool("yes", true, "")
	c.cmd.SetOut(io.Discard)
	c.cmd.SetErr(io.Discard)
	return c, m
}

func TestCleanUpRemovesOnlySavedFiles(t *testing.T) {
	const all = "absent:damage dir:directory omitted:damage older:damage same:damage shorter:damage"
	for _, want := range []struct {
		options, left  string
		fails          bool
		taken, unsaved int
	}{
		{"", "absent:changed omitted:unknown older:changed shorter:changed", true, 1, 0},
		{"dry", all, false, 0, 0},
		{"refused", all, true, 0, 0},
		{"discard", "", false, 1, 4},
		{"discard refused", "", false, 0, 5},
	} {
		c, m := planRemoval(t)
		c.dry, c.discard = want.options == "dry", strings.Contains(want.options, "discard")
		if strings.Contains(want.options, "refused") {
			m.saved = nil
		}
		err := c.confirmAndRemove(t.Context())
		var left []string
		for _, f := range c.files {
			if _, err := os.Lstat(c.place.Mount + "/" + string(f.Path)); err == nil {
				left = append(left, string(f.Path)+":"+string(f.Verdict))
			}
		}
		got, report := want, c.newReport()
		got.left, got.fails, got.taken, got.unsaved = strings.Join(left, " "), err != nil, m.taken, report.Unsaved
		if got != want || (report.DeleteCommand == "lcfs snapshot delete clean-up-1") != (m.taken > 0) {
			t.Errorf("got %+v, want %+v; %v; %+v", got, want, err, report)
		}
	}
}
