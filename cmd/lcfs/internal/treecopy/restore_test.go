package treecopy

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode/utf8"

	"golang.org/x/sys/unix"

	"lcfs/pkg/fault"
)

// kept ends the names of the files that newRestorer sets aside.
const kept = ".until-2026-12-21_14.10.23"

func newRestorer(t *testing.T) *Restorer {
	return &Restorer{Copier: NewCopier(func(err error) { t.Error(err) }),
		Now: time.Date(2026, 12, 21, 14, 10, 23, 0, time.UTC)}
}

// findTargets takes dir/past for a snapshot of dir/now.
func findTargets(dir string, paths ...string) (targets []Target) {
	for _, path := range paths {
		targets = append(targets, Target{Now: dir + "/now", Past: "../past", Below: path})
	}
	return targets
}

func restoreAndProve(t *testing.T, r *Restorer, targets []Target) *Plan {
	t.Helper()
	plan := r.Compare(t.Context(), targets)
	r.Run(t.Context(), plan, func(*Change) {})
	wantOutcomes(t, r.Compare(t.Context(), targets), targets[0].Now, nil)
	return plan
}

func wantOutcomes(t *testing.T, plan *Plan, now string, want map[string]Outcome) {
	t.Helper()
	got := map[string]Outcome{}
	for _, c := range plan.Changes {
		path, _ := filepath.Rel(now, c.Path)
		got[path] = c.Outcome
	}
	if !maps.Equal(got, want) {
		t.Errorf("the outcomes are %v, not %v", got, want)
	}
}

// TestRestoreExactly damages a tree, and wants the plan and the old tree back.
func TestRestoreExactly(t *testing.T) {
	long := strings.Repeat("語", 84)
	const tree = `mkdir d; echo same >a; cp -p a twin; echo linked >f; ln f d/f; ln f g; ln -s a link; mkfifo pipe`
	for damage, want := range map[string]map[string]Outcome{
		"rm d/f":                          {"d/f": Back},
		"rm -r d":                         {"d": Back},
		"rm -r d f; echo >d":              {"d": Replaced, "f": Back},
		"cp -p f new; mv new g":           {"g": Replaced},
		"echo >>f":                        {"d/f": Replaced, "f": Replaced, "g": Replaced},
		"chmod 600 f":                     {"d/f": Permitted, "f": Permitted, "g": Permitted},
		"ln -f a twin":                    {"twin": Replaced},
		"touch -d 2001-01-01 a":           {"a": Replaced},
		"ln -sfn d link":                  {"link": Replaced},
		"chmod 700 .":                     {".": Permitted},
		"mv d e; touch a-wal":             {"d": Back, "e": SetAside, "a-wal": SetAside},
		"echo >a; echo earlier >a" + kept: {"a": Replaced},
		"echo | tee " + long + "[12]":     {long + "1": Replaced, long + "2": Replaced},
		"cp -p a ../a; chmod 600 ../a; ln -f ../a a": {"a": Replaced},
	} {
		t.Run(fmt.Sprintf("%.30s", damage), func(t *testing.T) {
			dir := t.TempDir()
			runShell(t, dir, "mkdir past; cd past; "+tree+"; touch "+long+"1 "+long+"2; cp -a . ../now; cd ../now; "+damage)
			r := newRestorer(t)
			r.SetsAside = true
			plan := restoreAndProve(t, r, findTargets(dir, "."))
			wantOutcomes(t, plan, dir+"/now", want)
			for _, c := range plan.Changes {
				if c.Aside != "" {
					if !utf8.ValidString(c.Aside) || !strings.HasSuffix(c.Aside, kept) {
						t.Errorf("%s is kept as %q", c.Path, c.Aside)
					}
					must(t, os.Rename(filepath.Join(filepath.Dir(c.Path), c.Aside), t.TempDir()+"/aside"))
				}
			}
			got := describeWithoutDirTimes(t, dir+"/now")
			delete(got, "/a"+kept)
			wantTree(t, got, describeWithoutDirTimes(t, dir+"/past"))
		})
	}
}

// TestRestoreAfterKill finds the copy of a run that was killed, earlier or in the same second. It
// stops that run too, before the exchange. The third run must leave no spare copy.
func TestRestoreAfterKill(t *testing.T) {
	for _, leftover := range []string{"a.until-2026-12-21_14.10.22", "a" + kept} {
		dir := t.TempDir()
		runShell(t, dir, "mkdir past now; echo old >past/a; echo newer >now/a; cp -p past/a now/"+leftover)
		stopped, targets := newRestorer(t), findTargets(dir, "a")
		stopped.Fault, stopped.Failed = new(fault.Set), func(error) {}
		reached, release := stopped.Fault.Block("undo.drafted", 1)
		var run sync.WaitGroup
		run.Go(func() { stopped.Run(t.Context(), stopped.Compare(t.Context(), targets), func(*Change) {}) })
		defer run.Wait()
		defer release()
		<-reached
		plan := restoreAndProve(t, newRestorer(t), targets)
		got := describeTree(t, dir+"/now")
		if len(got) != 3 || !strings.Contains(got["/"+plan.Changes[0].Aside], "newer") {
			t.Errorf("after %s, the directory has %q", leftover, got)
		}
	}
}

func describeWithoutDirTimes(t *testing.T, dir string) map[string]string {
	all := describeTree(t, dir)
	for path, text := range all {
		if strings.HasPrefix(text, "mode 40") {
			all[path] = regexp.MustCompile(`, changed \d+`).ReplaceAllString(text, "")
		}
	}
	return all
}

// TestRestoreAttributes changes only access control lists and extended attributes. The pipe comes
// back into a directory that passes a list on.
func TestRestoreAttributes(t *testing.T) {
	dir := t.TempDir()
	runShell(t, dir, "mkdir -p past/board past/team; cd past; touch gained lost other; chmod 750 board; mkfifo team/pipe")
	if err := unix.Setxattr(dir+"/past/team", acls[1], []byte(acl), 0); err != nil {
		t.Skip(err)
	}
	set := func(path, name, value string) { must(t, unix.Setxattr(dir+path, name, []byte(value), 0)) }
	set("/past/lost", "user.a", "")
	set("/past/other", "user.a", "old")
	must(t, newRestorer(t).Copy(t.Context(), openDir(t, dir), "past", openDir(t, dir), "now"))
	set("/now/board", acls[0], acl)
	set("/now/gained", "user.a", "")
	set("/now/other", "user.a", "new")
	must(t, errors.Join(unix.Removexattr(dir+"/now/lost", "user.a"), os.Remove(dir+"/now/team/pipe")))
	wantOutcomes(t, restoreAndProve(t, newRestorer(t), findTargets(dir, ".")), dir+"/now", map[string]Outcome{
		"board": Permitted, "gained": Permitted, "lost": Permitted, "other": Permitted, "team/pipe": Back})
	wantTree(t, describeWithoutDirTimes(t, dir+"/now"), describeWithoutDirTimes(t, dir+"/past"))
}

// TestRestoreRefusesChangedFiles changes a file between the plan and the run. The run leaves it
// alone, and the next comparison lists it.
func TestRestoreRefusesChangedFiles(t *testing.T) {
	for damage, change := range map[string]string{
		"echo bad >f": "echo work >>f", "rm f": "echo work >f", "chmod 600 f": "chmod 400 f",
		"chmod 700 d": "chmod 750 d", "echo bad >new": "echo work >>new",
	} {
		t.Run(damage, func(t *testing.T) {
			dir := t.TempDir()
			runShell(t, dir, "mkdir -p past/d; echo good >past/f; cp -a past now; cd now; "+damage)
			var failure error
			r := &Restorer{Copier: NewCopier(func(err error) { failure = err }), SetsAside: true}
			plan := r.Compare(t.Context(), findTargets(dir, "."))
			runShell(t, dir+"/now", change)
			before := describeTree(t, dir+"/now")
			r.Run(t.Context(), plan, func(c *Change) { t.Errorf("it has changed %s", c.Path) })
			wantTree(t, describeTree(t, dir+"/now"), before)
			rest := r.Compare(t.Context(), findTargets(dir, "."))
			if !errors.Is(failure, ErrChanged) || len(rest.Changes) != 1 {
				t.Errorf("the run fails with %v, and %d files differ", failure, len(rest.Changes))
			}
		})
	}
}

// TestRestoreElsewhere has the owner of a directory put a link in its place while root brings back
// what was in it. Owner and mode of then are for the directory, and not for what the link leads to.
func TestRestoreElsewhere(t *testing.T) {
	dir := t.TempDir()
	must(t, os.MkdirAll(dir+"/past/sub", 0o755))
	must(t, os.MkdirAll(dir+"/now/sub", 0o755))
	must(t, os.Mkdir(dir+"/others", 0o700))
	must(t, os.WriteFile(dir+"/past/sub/file", nil, 0o644))
	must(t, os.Chmod(dir+"/past/sub", 0o777))
	r := &Restorer{Copier: NewCopier(func(err error) { t.Log(err) })}
	plan := r.Compare(t.Context(), findTargets(dir, "."))
	wantOutcomes(t, plan, dir+"/now", map[string]Outcome{"sub": Permitted, "sub/file": Back})
	must(t, os.Rename(dir+"/now/sub", dir+"/now/away"))
	must(t, os.Symlink(dir+"/others", dir+"/now/sub"))
	r.Run(t.Context(), plan, func(c *Change) { t.Errorf("it has changed %s", c.Path) })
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
	r, failed := newRestorer(t), 0
	plan := r.Compare(t.Context(), findTargets(dir, "."))
	r.Failed = func(error) { failed++ }
	must(t, os.Rename(dir+"/now/sub", dir+"/now/away"))
	must(t, os.Rename(dir+"/now/others", dir+"/now/sub"))
	must(t, os.WriteFile(dir+"/now/sub/moved", []byte("letter"), 0o600))
	if r.Run(t.Context(), plan, func(*Change) {}); failed != 3 {
		t.Errorf("%d files were refused, not 3", failed)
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
	write("/now/start.until-2026-01-01_00.00.00", 0, "vile")
	write("/now/hole", far/2, "evil")
	plan := restoreAndProve(t, newRestorer(t), findTargets(dir, "."))
	wantOutcomes(t, plan, dir+"/now", map[string]Outcome{"start": Replaced, "hole": Replaced})
}
