package together

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"lcfs/test/harness/line"
)

// site is the network of the test and the servers.
var site *line.Namespace

// farProgram lies in the directory of the servers' data.
const farProgram = "far-lcfs"

var farShape = line.Shape{RoundTrip: 6 * time.Millisecond, Rate: 1e9}

// makeFarMachine returns, by the names of the far mounts, a program that runs lcfs behind the line.
// The machine's disk cache is data/cache.
func (r *rig) makeFarMachine(t *testing.T, data string) map[string]string {
	r.cacheDir = filepath.Join(data, "cache")
	far, err := line.NewNamespace("10.88.1.2")
	if err == nil {
		r.line, err = line.Join(far, site)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		t.Logf("the line has carried %+v", r.line.Counts())
		if err := errors.Join(far.Close(), r.line.Close()); err != nil {
			t.Error(err)
		}
	})
	r.line.SetShape(farShape)
	program := filepath.Join(data, farProgram)
	lcfs, err := filepath.Abs("../../bin/lcfs")
	if err := errors.Join(err, os.WriteFile(program, fmt.Appendf(nil, `#!/bin/sh
LCFS_CACHE_SIZE=256M LCFS_CACHE_DIR=%q exec nsenter --net=%s %q "$@"
`, r.cacheDir, far.Path, lcfs), 0o755)); err != nil {
		t.Fatal(err)
	}
	if r.seed%3 == 0 {
		return map[string]string{"mount-1": program, "mount-2": program}
	}
	return map[string]string{"mount-2": program}
}

// disturb may cause an event that leases and turns have to outlast.
func (r *rig) disturb() {
	if isSoak() {
		chooseOne(r, r.killWorker, r.replaceWorker, r.restartLeader, r.rotateKey, func() {})()
	}
}

// appendToFile appends text through a mount, to a file that no other goroutine changes.
func (r *rig) appendToFile(mount, path, text string) error {
	var content []byte
	if old := r.now().files[path]; old != nil {
		content = old.content
	}
	r.owner.store(path, slices.Concat(content, []byte(text)))
	_, err := r.call("Append", Args{Path: filepath.Join(mount, path), Data: []byte(text)})
	return err
}

// changePrefetchedTree has the far mount begin a walk. The other mount then changes the parts that
// the walk has not reached, and the far mount has to see every change. At last the far mount
// changes the tree, which the other one has read.
func (r *rig) changePrefetchedTree() {
	const branches, leaves, files = 3, 2, 3
	near, far, top := r.Mounts[0], r.Mounts[1], chooseOne(r, areas...)+"/tree"
	r.removeAll(top)
	for i := range branches * leaves * files {
		path := fmt.Sprint(top, "/", i/files/leaves, "/", i/files%leaves, "/", i)
		r.Must(os.MkdirAll(filepath.Dir(filepath.Join(near, path)), 0o755))
		r.Must(r.appendToFile(near, path, strings.Repeat(path, 1+r.Rand.IntN(1000))))
	}
	r.settle(func() { r.remount(0) }) // a prefetch would leave out the directories that it has leased
	_, err := os.ReadDir(filepath.Join(far, top))
	r.Must(errors.Join(err, compareTree(far, top+"/0", r.now().files)))
	r.disturb()
	for _, mounts := range [][2]string{{near, far}, {far, near}} {
		writer := &program{r: r, random: r.Rand, mounts: mounts[:1]}
		for _, path := range r.now().files.below(top) {
			switch r.Rand.IntN(6) {
			case 0:
				r.Must(writer.remove(path))
			case 1:
				r.Must(r.appendToFile(mounts[0], path, "more"))
			case 2:
				r.Must(r.appendToFile(mounts[0], path+"-new", "new"))
			case 3:
				r.Must(errors.Join(writer.write(path, 0, 10), writer.sync()))
			}
		}
		r.Must(compareTree(mounts[1], top, r.now().files))
	}
}

// shareDirectory has both mounts create files in one directory, and append to one log there. The
// log must have each line once, and the lines of each mount in their order.
func (r *rig) shareDirectory() {
	const least, names = 10, 4 // lines and files of each mount
	dir := chooseOne(r, areas...) + "/shared"
	r.removeAll(dir)
	r.Must(os.Mkdir(filepath.Join(r.anyMount(), dir), 0o755))
	var running, needed sync.WaitGroup // a mount goes on until the other has had its turns, too
	over, written := make(chan struct{}), make([]string, len(r.Mounts))
	stop := sync.OnceFunc(func() { close(over); running.Wait() })
	defer stop()
	for i, mount := range r.Mounts {
		needed.Add(1)
		enough := sync.OnceFunc(needed.Done)
		running.Go(func() {
			defer enough()
			for n := 1; ; n++ {
				text := fmt.Sprintln(i, n)
				if err := r.takeSharedStep(mount, fmt.Sprint(dir, "/", i, "-", n%names), text); err != nil {
					r.Errorf("line %d of %s: %v", n, mount, err)
					return
				}
				if written[i] += text; n == least {
					enough()
				}
				select {
				case <-over:
					return
				case <-time.After(farShape.RoundTrip):
				}
			}
		})
	}
	r.disturb()
	needed.Wait()
	stop()
	r.stopIfFailed()
	r.Must(r.checkSharedLog(r.anyMount(), dir+"/log", written))
	for _, mount := range r.Mounts {
		r.Must(compareTree(mount, dir, r.now().files))
	}
}

// takeSharedStep makes a file anew with a line of text, and appends the line to the log beside it.
func (r *rig) takeSharedStep(mount, path, text string) error {
	if r.now().files[path] != nil {
		if _, err := r.call("Remove", Args{Path: filepath.Join(mount, path)}); err != nil {
			return err
		}
		r.update(func(m *model) { delete(m.files, path) })
	}
	if err := r.appendToFile(mount, path, text); err != nil {
		return err
	}
	_, err := r.call("Append", Args{Path: filepath.Join(mount, filepath.Dir(path), "log"), Data: []byte(text)})
	return err
}

// checkSharedLog checks that a log is a merge of the written texts, and adds it to the model.
func (r *rig) checkSharedLog(mount, path string, written []string) error {
	log, err := os.ReadFile(filepath.Join(mount, path))
	if err != nil {
		return err
	}
	for text := range strings.Lines(string(log)) {
		i := slices.IndexFunc(written, func(rest string) bool { return strings.HasPrefix(rest, text) })
		if i < 0 {
			return fmt.Errorf("%s has %q, which is no mount's next line:\n%q", path, text, log)
		}
		written[i] = written[i][len(text):]
	}
	if missing := strings.Join(written, ""); missing != "" {
		return fmt.Errorf("%s lacks %q", path, missing)
	}
	r.owner.store(path, log)
	return nil
}
