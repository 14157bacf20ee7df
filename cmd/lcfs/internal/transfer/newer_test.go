package transfer

import (
	"errors"
	"path"
	"slices"
	"testing"
	"time"

	"lcfs/pkg/platform"
)

var monday = time.Date(2026, 1, 5, 9, 0, 0, 1000, time.UTC)

// copyWith copies d to the other side's d.
func (r *rig) copyWith(isPut bool, o Options) error {
	if isPut {
		return Put(bg, bg, r.v, []string{r.dir + "/d"}, "d", o)
	}
	return Get(bg, r.root, []string{"d"}, r.dir+"/d", o)
}

func runBothWays(t *testing.T, test func(r *rig, isPut bool, from, to side)) {
	t.Run("put", func(t *testing.T) { run(t, func(r *rig) { test(r, true, r.local, r.root) }) })
	t.Run("get", func(t *testing.T) { run(t, func(r *rig) { test(r, false, r.root, r.local) }) })
}

func (r *rig) writeAt(to side, modified time.Time, files tree) {
	r.write(to, files)
	for path := range files {
		r.must(to.Chtimes(path, modified, modified))
	}
}

func TestNewerTargets(t *testing.T) {
	runBothWays(t, func(r *rig, isPut bool, from, to side) {
		r.writeAt(from, monday, tree{"d/yes": "mine", "d/no": "mine", "d/error": "mine", "d/older": "mine", "d/fat": "mine"})
		r.writeAt(to, monday.Add(time.Second), tree{"d/yes": "theirs", "d/no": "theirs", "d/error": "theirs"})
		r.writeAt(to, monday.Add(-time.Second), tree{"d/older": "theirs"})
		r.writeAt(to, monday.Add(coarsestStep).Truncate(time.Second), tree{"d/fat": "mine"})
		o, questions := r.options(), 0
		o.MayReplace = func(c Conflict) (bool, error) {
			questions++
			if path.Base(c.To) == "error" {
				return true, errors.New("refused")
			}
			return path.Base(c.To) != "no", nil
		}
		r.must(r.copyWith(isPut, o))
		r.want(to, "d", tree{"yes": "mine", "no": "theirs", "error": "theirs", "older": "mine", "fat": "mine"})
		r.wantCounts(3, 0, "error")
		if questions != map[bool]int{false: 3, true: 4}[isPut] { // a volume rounds no time
			r.Errorf("got %d questions", questions)
		}
	})
}

func TestWholeSecondsAreNotOlder(t *testing.T) {
	runBothWays(t, func(r *rig, isPut bool, from, to side) {
		second := monday.Truncate(time.Second)
		r.writeAt(from, second, tree{"d/same": "mine", "d/newer": "mine"})
		r.writeAt(to, second.Add(999*time.Millisecond), tree{"d/same": "theirs"})
		r.writeAt(to, second.Add(time.Second), tree{"d/newer": "theirs"})
		o := r.options()
		o.MayReplace = func(Conflict) (bool, error) { return false, nil }
		r.must(r.copyWith(isPut, o))
		r.want(to, "d", tree{"same": "mine", "newer": "theirs"})
	})
}

// TestLinksKeepTheirTimes needs links from before the virtual clock's first day.
func TestLinksKeepTheirTimes(t *testing.T) {
	runBothWays(t, func(r *rig, isPut bool, from, to side) {
		for day, text := range []string{"->old", "->new"} {
			modified := time.Date(1999, 1, 1+day, 0, 0, 0, 0, time.UTC)
			r.must(from.RemoveAll("d"))
			r.write(from, tree{"d/link": text})
			if isPut {
				r.must(platform.SetLinkTime(r.dir+"/d/link", modified))
			} else {
				r.must(r.root.Lchtimes("d/link", modified, modified))
			}
			o := r.options()
			o.MayReplace = func(Conflict) (bool, error) { return false, nil }
			r.must(r.copyWith(isPut, o))
			r.want(to, "d", tree{"link": text})
		}
	})
}

func TestTargetChangesDuringCopy(t *testing.T) {
	runBothWays(t, func(r *rig, isPut bool, from, to side) {
		r.writeAt(from, monday, tree{"d/f": "mine"})
		for content, replaces := range map[string]bool{"mine": true, "saved meanwhile": false} {
			r.writeAt(to, monday.Add(time.Hour), tree{"d/f": "theirs"})
			o := r.options()
			o.MayReplace = func(c Conflict) (bool, error) {
				r.writeAt(to, c.ToTime.Add(time.Hour), tree{"d/f": "saved meanwhile"})
				return replaces || c.ToTime.Equal(monday.Add(time.Hour)), nil
			}
			r.must(r.copyWith(isPut, o))
			r.want(to, "d", tree{"f": content})
		}
	})
}

func TestDryRun(t *testing.T) {
	runBothWays(t, func(r *rig, isPut bool, from, to side) {
		wantPlan := func(want ...string) {
			var got []string
			o, before := r.options(), r.read(to, ".")
			o.Plan = func(s Step) { got = append(got, string(s.Action)+" "+path.Base(s.To)) }
			r.must(r.copyWith(isPut, o))
			r.want(to, ".", before)
			if !slices.Equal(slices.Sorted(slices.Values(got)), want) {
				r.Errorf("the plan is %q, want %q", got, want)
			}
		}
		r.writeAt(from, monday, tree{"d/a": "mine", "d/b": "mine", "d/c": "same"})
		r.write(from, tree{"d/sub/link": "->a"})
		wantPlan("create a", "create b", "create c", "create link", "mkdir d", "mkdir sub")
		r.writeAt(to, monday, tree{"d/a": "theirs", "d/c": "same", "d/.lcfs-put-0000000000000001-1": ""})
		r.writeAt(to, monday.Add(time.Hour), tree{"d/b": "theirs"})
		wantPlan("create link", "mkdir sub", "replace a", "replace-newer b")
	})
}
