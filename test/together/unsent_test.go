package together

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"lcfs/internal/status"
	"lcfs/test/cluster"
)

// laptopName follows the mounts of the two volumes.
const laptopName = "mount-5"

// A laptop is a further mount of a volume, with its own key, state directory and log. So it may
// lose changes, while the logs of the other mounts still must show no loss. Its rig has no model.
type laptop struct {
	*rig
	point  string
	dir    string // in the volume; the laptop works there
	unsent string // a pattern for the files of unsent changes
}

// makeLaptopGroup lets Cut reach the laptop. The cluster removes the control group.
func (r *rig) makeLaptopGroup() {
	group, err := os.Readlink(filepath.Join(r.Dir, "run", "mount-1.group"))
	r.Must(err)
	group += "-laptop"
	r.Must(errors.Join(os.Mkdir(group, 0o755), os.Symlink(group, filepath.Join(r.Dir, "run", laptopName+".group"))))
}

// mountLaptop invites a near or far laptop, and has scripts/cluster-up look after its mount.
func (r *rig) mountLaptop() *laptop {
	point := r.mountGuest(r.anyMount(), "laptop", func() {})
	r.lcfs("umount", point)
	state := filepath.Join(filepath.Dir(point), "keys")
	l := &laptop{&rig{commons: r.commons, Mounts: []string{point}, firstMount: len(r.listAllMounts())}, point,
		chooseOne(r, areas...) + "/laptop", r.keyDirs(state) + "/unsent/*"}
	program := chooseOne(r, r.Command().Path, filepath.Join(r.disk, farProgram))
	r.note("  a laptop works in %s, with %s", l.dir, filepath.Base(program))
	script := fmt.Appendf(nil, "#!/bin/sh\nexec %q \"$@\" %s\n", program,
		strings.Join(r.withVolume("--state-dir", state), " "))
	r.Must(errors.Join(os.WriteFile(point+".sh", script, 0o755), r.SetProgram(laptopName, point+".sh")))
	r.Up(r, "--mount", point)
	r.ExpectLoss(r, laptopName)
	r.removeAll(l.dir)
	r.Must(os.Mkdir(filepath.Join(point, l.dir), 0o755))
	return l
}

// removeLaptop ends the laptop's mount, which must leave nothing unsent, and removes its key.
func (r *rig) removeLaptop(l *laptop) {
	r.End(laptopName)
	if found := l.listUnsent(); len(found) > 0 {
		r.Fatalf("the laptop has left %v", found)
	}
	for _, kind := range []string{".point", ".pid", ".lcfs"} {
		r.Must(os.Remove(filepath.Join(r.Dir, "run", laptopName+kind)))
	}
	r.lcfs("key", "remove", "--mount", r.anyMount(), "laptop")
}

func (l *laptop) listUnsent() []string {
	found, _ := filepath.Glob(l.unsent) // a valid pattern
	return found
}

// awaitSync waits until the laptop has sent or saved all changes. lcfs sync reports each loss once.
func (l *laptop) awaitSync() {
	cluster.Wait(l, "the laptop to send its changes", func() error {
		_, err := l.run("sync", l.point)
		return err
	})
}

// takeLostFound removes lost+found, and returns its files by their paths in the volume. Each of
// these has to be in want, with that content.
func (r *rig) takeLostFound(want tree) (saved tree) {
	top := filepath.Join(r.anyMount(), "lost+found")
	sums, err := readTree(top, "")
	if !errors.Is(err, fs.ErrNotExist) {
		r.Must(err)
	}
	saved = tree{}
	for name, sum := range sums {
		dir, path, _ := strings.Cut(name[1:], "/")
		content, err := os.ReadFile(top + name)
		switch r.Must(err); {
		case strings.HasSuffix(dir, ".unfinished"):
			r.Errorf("lost+found has %s", name)
		case path == "undone.txt":
		case path == "missing.txt":
			r.note("  lost+found%s: %q", name, content)
		case want[path] == nil:
			r.Errorf("lost+found%s should not exist", name)
		case want[path].sum != sum:
			r.Errorf("lost+found%s has %d bytes, which are not the %d that were written", name, len(content),
				len(want[path].content))
		default:
			saved[path] = want[path]
		}
	}
	r.note("  lost+found has %v", saved.below(""))
	r.stopIfFailed()
	r.Must(os.RemoveAll(top))
	return saved
}

// chooseFileSize returns a size that has room for a patch.
func (r *rig) chooseFileSize() int { return 8<<10 + r.Rand.IntN(longestWrite) }

// choosePatch returns random bytes for a part of a file, and the version that results.
func (r *rig) choosePatch(old *version) (patch Args, patched *version) {
	patch.Offset = r.Rand.IntN(len(old.content) / 2)
	patch.Data = r.randomBytes(1000 + r.Rand.IntN(len(old.content)/4))
	content := bytes.Clone(old.content)
	copy(content[patch.Offset:], patch.Data)
	return patch, newVersion(content)
}

// storeOnFullDisks lets the laptop's stores through mappings wait for room, also across a takeover.
// Another mount's copy overtakes the stores of one file; its rename or chmod must not.
func (r *rig) storeOnFullDisks() {
	l, other := r.mountLaptop(), r.anyMount()
	patched, created, overtaken, source := l.dir+"/patched", l.dir+"/created", l.dir+"/overtaken", l.dir+"/source"
	for _, path := range []string{patched, overtaken, source} {
		r.storeFile(path, r.chooseFileSize())
	}
	r.awaitSpare()
	r.backup = nil // full disks end its hold
	defer r.excuse("", 1)()
	r.settle(func() {
		makeRoom := r.keepDisksFull(filepath.Join(l.point, l.dir, "probe"))
		defer makeRoom()
		l.awaitSync() // reports the loss of the probe
		old := r.now().files
		patch, whole := r.choosePatch(old[patched])
		stored := tree{patched: whole, created: newVersion(r.randomBytes(r.chooseFileSize())),
			overtaken: newVersion(r.randomBytes(len(old[overtaken].content))), source: old[source]}
		for path, args := range map[string]Args{patched: patch, created: {Data: stored[created].content},
			overtaken: {Data: stored[overtaken].content}} {
			args.Path = filepath.Join(l.point, path)
			r.mustCall("Store", args)
		}
		l.expectNoRoom("sync")
		r.owner.store(created, make([]byte, len(stored[created].content)))
		r.Must(errors.Join(compareTree(l.point, l.dir, stored), compareTree(other, l.dir, r.now().files)))

		r.changeWaitingFile(other, chooseOne(r, patched, created), stored)
		r.mustCall("Copy", Args{Path: filepath.Join(other, source), To: filepath.Join(other, overtaken)})
		r.lcfs("sync", other)
		r.Must(os.Chmod(filepath.Join(l.point, overtaken), 0o755)) // the last change is the laptop's again
		chooseOne(r, l.replaceWorker, l.killWorker)()
		l.expectNoRoom("umount")

		makeRoom()
		l.awaitSync()
		mixed := resizedCopy(old[source].content, max(len(old[source].content), len(old[overtaken].content)))
		copy(mixed, stored[overtaken].content) // the saved stores lie over the other mount's content
		stored[overtaken] = newVersion(old[source].content)
		r.update(func(m *model) { maps.Copy(m.files, stored) })
		r.Must(errors.Join(compareTree(l.point, l.dir, stored), compareTree(other, l.dir, stored)))
		r.removeLaptop(l)
		if len(r.takeLostFound(tree{overtaken: newVersion(mixed)})) == 0 {
			r.Fatalf("lost+found lacks the stores of %s", overtaken)
		}
	})
	r.awaitSpare()
}

// changeWaitingFile changes the name or the mode of a file. stored has the waiting content.
func (r *rig) changeWaitingFile(mount, path string, stored tree) {
	if r.Rand.IntN(2) == 0 {
		r.note("  chmod %s", filepath.Join(mount, path))
		r.Must(os.Chmod(filepath.Join(mount, path), 0o600))
		return
	}
	r.note("  rename %s", filepath.Join(mount, path))
	r.Must(os.Rename(filepath.Join(mount, path), filepath.Join(mount, path+"-moved")))
	r.update(func(m *model) { delete(m.files, path) })
	stored[path+"-moved"] = stored[path]
	delete(stored, path)
}

// expectNoRoom runs a command on the laptop's mount, which has to fail because stores wait.
func (l *laptop) expectNoRoom(command string) {
	_, err := l.run(command, l.point)
	if l.note("  %v", err); exitStatus(err) != 1 || !strings.Contains(err.Error(), "wait in memory for room") {
		l.Fatalf("lcfs %s should say that stores wait for room: %v", command, err)
	}
}

// keepDisksFull leaves room for small files, but for no chunk, until makeRoom is called. The disk
// shrinks whenever the cluster frees space. probe is a path in the mount that must find no room.
func (r *rig) keepDisksFull(probe string) (makeRoom func()) {
	const free, mostTrash = 48 << 20, 16 << 20 // the trash counts as free; a chunk needs 65 MiB
	r.closeChunks()
	var shrinking sync.WaitGroup
	over := make(chan struct{})
	shrinking.Go(func() {
		for {
			_ = r.leaveFree(free) // it fails if the servers have just taken more than that
			select {
			case <-over:
				return
			case <-time.After(20 * time.Millisecond):
			}
		}
	})
	makeRoom = sync.OnceFunc(func() { close(over); shrinking.Wait(); r.restoreDisks() })
	r.Cleanup(makeRoom)
	r.awaitStatus("full disks", func(s *status.Cluster) bool { // an earlier probe would make more trash
		return !slices.ContainsFunc(s.Chunkservers, func(c status.Chunkserver) bool {
			return c.State == status.Alive && c.Capacity > c.Used+free+2*furtherFree+mostTrash
		})
	})
	r.note("  the chunkservers report full disks")
	content := r.randomBytes(8 << 20)
	cluster.Wait(r, "the disks to be full", func() error {
		err := writeSynced(probe, content)
		if r.note("  a probe ends with %v", err); !errors.Is(err, syscall.ENOSPC) {
			return errors.Join(err, errors.New("a write has not got ENOSPC"))
		}
		return nil
	})
	r.Must(os.Remove(probe))
	return makeRoom
}

// endCutOffMount ends the laptop's mount while it is cut off, with closed files pending. The
// programs go on meanwhile. After the next mount, each file is whole in place or in lost+found.
func (r *rig) endCutOffMount() {
	l := r.mountLaptop()
	var old, written tree
	var join func()
	r.settle(func() {
		cluster.Wait(r, "the laptop to save files without its servers", func() (err error) {
			old, written, join, err = l.saveAndCutOff()
			return err
		})
	})
	defer join()
	if r.Rand.IntN(2) == 0 {
		l.replaceWorker()
	}
	if r.Rand.IntN(2) == 0 {
		r.note("  the laptop shuts down")
		r.End(laptopName)
	} else {
		r.note("  the laptop begins to shut down, and is killed")
		r.Signal(r, laptopName, syscall.SIGTERM)
		cluster.Wait(r, "the early copy of the changes", func() error {
			if found := l.listUnsent(); len(found) == 0 || filepath.Ext(found[0]) != "" {
				return fmt.Errorf("unsent/ has %v", found)
			}
			return nil
		})
		r.Kill(r, laptopName)
	}
	if len(l.listUnsent()) == 0 {
		r.Fatal("the laptop has kept no unsent changes")
	}
	join()
	r.note("  the laptop mounts again")
	r.Up(r)
	cluster.Wait(r, "the laptop to save its unsent changes", func() error {
		if found := l.listUnsent(); len(found) > 0 {
			return fmt.Errorf("unsent/ has %v", found)
		}
		return nil
	})
	r.removeLaptop(l)
	saved := r.takeLostFound(written)
	for path, v := range written {
		r.recordOutcome(path, old[path], v, saved[path] != nil)
	}
	for _, mount := range r.Mounts {
		r.Must(compareTree(mount, l.dir, r.now().files))
	}
}

// saveAndCutOff creates, rewrites and patches a file each, and cuts the laptop off just before or
// after the first of them. It fails, without a cut, if the laptop has lacked a lease for that.
func (l *laptop) saveAndCutOff() (old, written tree, join func(), err error) {
	const trust = 8 * time.Second // a mount that is cut off answers for so long
	created, rewritten, patched := l.dir+"/created", l.dir+"/rewritten", l.dir+"/patched"
	l.Must(os.RemoveAll(filepath.Join(l.point, created)))
	old, written = tree{}, tree{}
	for _, path := range []string{rewritten, patched} {
		old[path] = newVersion(l.randomBytes(l.chooseFileSize()))
		l.Must(writeSynced(filepath.Join(l.point, path), old[path].content))
	}
	l.awaitSync()
	l.Must(compareTree(l.point, l.dir, old))
	l.Must(os.Chmod(filepath.Join(l.point, l.dir), 0o755)) // asks for the write lease
	var saves []Args
	for _, path := range []string{created, rewritten, patched} {
		var save Args
		if path == patched {
			save, written[path] = l.choosePatch(old[path])
		} else {
			save = Args{Data: l.randomBytes(l.chooseFileSize()), Flags: os.O_CREATE | os.O_TRUNC}
			written[path] = newVersion(save.Data)
		}
		save.Path = filepath.Join(l.point, path)
		saves = append(saves, save)
	}
	l.Rand.Shuffle(len(saves), func(i, j int) { saves[i], saves[j] = saves[j], saves[i] })
	if l.Rand.IntN(2) == 0 {
		l.note("  the laptop saves %s", filepath.Base(saves[0].Path))
		l.mustCall("Save", saves[0])
		saves = saves[1:]
	}
	l.note("  the laptop is cut off, and saves %d files", len(saves))
	join = sync.OnceFunc(l.Cut(l, laptopName))
	late := time.AfterFunc(trust, join)
	for _, save := range saves {
		_, failed := l.call("Save", save)
		err = errors.Join(err, failed)
	}
	if !late.Stop() {
		join()
		return nil, nil, nil, errors.Join(err, errors.New("its calls wait for the servers"))
	}
	if err != nil {
		join()
		l.Fatal(err)
	}
	return old, written, join, nil
}

// recordOutcome checks the original place of a file that was written at a cut, and adds the file to
// the model. If lost+found has the file, it may be old here, or have its truncation alone.
func (r *rig) recordOutcome(path string, old, written *version, isSaved bool) {
	content, err := os.ReadFile(filepath.Join(r.anyMount(), path))
	if isSaved && old == nil && errors.Is(err, fs.ErrNotExist) {
		return
	}
	r.Must(err)
	isOld := old != nil && bytes.Equal(content, old.content)
	isTruncated := len(content) == 0 && filepath.Base(path) != "patched"
	if !bytes.Equal(content, written.content) && !(isSaved && (isOld || isTruncated)) {
		r.Fatalf("%s has %d bytes, which are not the written ones (the old ones: %v; in lost+found: %v)", path,
			len(content), isOld, isSaved)
	}
	r.owner.store(path, content)
}
