package together

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// undoDamage has a guest damage a directory in which a member works, and undoes only the guest's
// changes. The model never learns of the damage.
func (r *rig) undoDamage() {
	dir, culprit := areas[0]+"/office", fmt.Sprint("culprit-", r.taken)
	r.removeAll(dir)
	r.Must(os.Mkdir(filepath.Join(r.Mounts[0], dir), 0o755))
	for _, name := range []string{"deleted", "disputed", "overwritten", "renamed"} {
		r.storeFile(dir+"/"+name, chooseOne(r, 100, 1<<20))
	}
	since := r.volumes[0].takeSnapshotOf(r.volumes)
	guest := r.mountGuest(r.anyMount(), culprit, func() {})
	removeKey := sync.OnceFunc(func() { r.lcfs("key", "remove", "--mount", r.anyMount(), culprit) })
	stop := r.keepAppending(r.anyMount(), dir+"/diary")
	defer stop()

	r.Must(damageFiles(filepath.Join(guest, dir)))
	r.lcfs("umount", guest)
	r.owner.store(dir+"/disputed", []byte("later work"))
	r.Must(writeSynced(filepath.Join(r.anyMount(), dir, "disputed"), []byte("later work")))
	if isSoak() && r.Rand.IntN(2) == 0 {
		removeKey()
	}
	r.disturb()

	top := filepath.Join(r.anyMount(), dir)
	scope := []string{"--by", culprit, "--since", since, top}
	r.checkChanges(append([]string{"log"}, scope...),
		"added note", "changed disputed", "changed overwritten", "moved renamed.locked", "removed deleted")
	r.checkChanges(append([]string{"undo", "--yes"}, scope...),
		"conflict disputed", "move renamed", "replace overwritten", "restore deleted", "set_aside note")
	r.checkChanges(append([]string{"undo", "--dry-run"}, scope...), "conflict disputed")
	stop()

	r.cleanUp(scope, top)
	r.lcfs("sync", top)
	for _, mount := range r.Mounts {
		r.Must(compareTree(mount, dir, r.now().files))
	}
	removeKey()
}

// cleanUp must remove the note and the overwritten file. It deletes the snapshot that keeps them.
func (r *rig) cleanUp(scope []string, top string) {
	aside, _ := filepath.Glob(top + "/*.until-*") // a valid pattern
	if len(aside) != 2 {
		r.Fatalf("the note and the overwritten file should be set aside, but %v are", aside)
	}
	var report struct {
		Delete string `json:"delete_command"`
	}
	r.Must(json.Unmarshal(r.lcfs(append([]string{"clean-up", "--yes", "--json"}, scope...)...), &report))
	if report.Delete != "" { // a repeated command may find nothing to remove
		r.lcfs(strings.Fields(report.Delete)[1:]...)
	}
}

func damageFiles(dir string) error {
	err := errors.Join(os.Remove(dir+"/deleted"), os.Rename(dir+"/renamed", dir+"/renamed.locked"))
	for _, name := range []string{"disputed", "overwritten", "note"} {
		err = errors.Join(err, os.WriteFile(dir+"/"+name, []byte("noise"), 0o644))
	}
	return err
}

// keepAppending adds lines to a file until stop is called.
func (r *rig) keepAppending(mount, path string) (stop func()) {
	var running sync.WaitGroup
	over := make(chan struct{})
	running.Go(func() {
		for n := 1; ; n++ {
			if err := r.appendToFile(mount, path, fmt.Sprintln(n)); err != nil {
				r.Errorf("line %d of %s: %v", n, path, err)
				return
			}
			select {
			case <-over:
				return
			case <-time.After(50 * time.Millisecond):
			}
		}
	})
	return sync.OnceFunc(func() { close(over); running.Wait() })
}

// checkChanges runs 'lcfs log' or 'lcfs undo', and compares the sorted changes that it lists. The
// command has to fail if, and only if, it lists a conflict. A recent snapshot may fall between a
// file's creation and its bytes, which then count as a further change.
func (r *rig) checkChanges(args []string, want ...string) {
	r.note("  lcfs %s", strings.Join(args, " "))
	var report struct {
		Changes []struct{ Change, Action, Path, Snapshot string }
		Counts  struct{ Conflict int }
		Failed  []any
	}
	out, err := r.run(append(args, "--json")...)
	if json.Unmarshal(out, &report) != nil || len(report.Failed) > 0 || (err != nil) != (report.Counts.Conflict > 0) {
		r.Fatalf("lcfs %s prints %s (%v)", args[0], out, err)
	}
	addedIn := map[string]string{}
	for _, c := range report.Changes {
		if c.Change == "added" {
			addedIn[c.Path] = c.Snapshot
		}
	}
	var got []string
	for _, c := range report.Changes {
		if first := addedIn[c.Path]; c.Change == "changed" && first != "" && first != c.Snapshot {
			continue
		}
		got = append(got, cmp.Or(c.Change, c.Action)+" "+filepath.Base(c.Path))
	}
	slices.Sort(got)
	if !slices.Equal(slices.Compact(got), want) {
		r.Fatalf("lcfs %s should list %q, but prints %s", args[0], want, out)
	}
}
