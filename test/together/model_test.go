package together

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"lcfs/test/cluster"
)

// areas are the directories at the top of the volume. All but the first are projects.
var areas = []string{"plain", "first", "second"}

func areaOf(path string) string {
	area, _, _ := strings.Cut(path, "/")
	return area
}

// A version is the content of one file between two changes. A rename keeps the version, and a copy
// gets another, so the pointer tells whether a file was changed.
type version struct {
	content []byte
	sum     Sum
}

func newVersion(content []byte) *version { return &version{content, sumOf(content)} }

// tree has files by their paths in the volume.
type tree map[string]*version

// below returns the sorted paths of the files below a directory; "" is the top.
func (t tree) below(dir string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(t)), func(path string) bool {
		return dir != "" && !strings.HasPrefix(path, dir+"/")
	})
}

// project has the rules of an area.
type project struct {
	replicas  int // 0: as outside the project
	unsnapped bool
}

type snapshot struct {
	owner    string // the further volume that has taken it, or ""
	files    tree
	projects map[string]project
}

// model is what the masters have to know of a volume. A restore takes it back to the backup.
type model struct {
	files          tree
	replicas       int // of the cluster
	volumeReplicas int // 0: as the cluster
	projects       map[string]project
	snapshots      map[string]snapshot // without the scheduled ones
}

func (m *model) clone() model {
	return model{maps.Clone(m.files), m.replicas, m.volumeReplicas, maps.Clone(m.projects), maps.Clone(m.snapshots)}
}

// wanted returns the number of replicas that the files of an area ask for.
func (m *model) wanted(area string) int {
	return cmp.Or(m.projects[area].replicas, m.volumeReplicas, m.replicas)
}

// now returns a copy of the model.
func (r *rig) now() model {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.model.clone()
}

// update changes the model.
func (r *rig) update(change func(*model)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(&r.model)
}

// updateAll changes the models of all volumes.
func (r *rig) updateAll(change func(*model)) {
	for _, v := range r.volumes {
		v.update(change)
	}
}

// readTree returns the sums of the regular files in a directory, by their paths below top.
func readTree(top, dir string) (map[string]Sum, error) {
	all, err := cluster.Manifest(filepath.Join(top, dir))
	sums := map[string]Sum{}
	for path, about := range all {
		if mode, sum, _ := strings.Cut(about, " "); mode[0] == '-' {
			sums[dir+path] = Sum(sum)
		}
	}
	return sums, err
}

// compareTree compares the files in a directory below top with those of the model.
func compareTree(top, dir string, want tree) error {
	got, err := readTree(top, dir)
	if err != nil {
		return err
	}
	for _, path := range want.below(dir) {
		if sum, ok := got[path]; !ok {
			err = errors.Join(err, fmt.Errorf("%s/%s is missing", top, path))
		} else if sum != want[path].sum {
			err = errors.Join(err, fmt.Errorf("%s/%s has other bytes than were written", top, path))
		}
		delete(got, path)
	}
	for path := range got {
		err = errors.Join(err, fmt.Errorf("%s/%s should not exist", top, path))
	}
	return err
}

// checkSnapshot reads a snapshot, which has to lack the projects whose snapshots were off.
func (r *rig) checkSnapshot(mount, name string) {
	top, s := filepath.Join(mount, ".snapshots", name), r.now().snapshots[name]
	for _, area := range areas {
		if !s.projects[area].unsnapped {
			r.Must(compareTree(top, area, s.files))
		} else if _, err := os.ReadDir(filepath.Join(top, area)); !errors.Is(err, fs.ErrPermission) {
			r.Fatalf("snapshot %s should lack %s, but listing that gives %v", name, area, err)
		}
	}
}

// checkFiles reads all files and snapshots. The programs have to be settled.
func (r *rig) checkFiles(mount string) {
	m := r.now()
	for _, area := range areas {
		r.Must(compareTree(mount, area, m.files))
	}
	for name := range m.snapshots {
		r.checkSnapshot(mount, name)
	}
	if shown, _ := filepath.Glob(mount + "/.snapshots/snapshot-*"); len(shown) != len(m.snapshots) { // a valid pattern
		r.Fatalf("the volume has the snapshots %v, but shows %v", slices.Sorted(maps.Keys(m.snapshots)), shown)
	}
}

// checkVolume is checkFiles with further checks, for a mount that can write.
func (r *rig) checkVolume(mount string) {
	r.checkFiles(mount)
	r.checkAllowance(mount)
	if found, _ := filepath.Glob(mount + "/lost+found/*"); len(found) > 0 { // a valid pattern
		r.Fatalf("lost+found has %v", found)
	}
}
