package together

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"lcfs/fs"
	"lcfs/pkg/keys"
	"lcfs/test/cluster"
	"lcfs/test/harness"
)

func chooseOne[T any](r *rig, from ...T) T { return from[r.Rand.IntN(len(from))] }

func (r *rig) anyMount() string { return chooseOne(r, r.Mounts...) }

func (r *rig) killWorker() {
	i := r.Rand.IntN(len(r.Mounts))
	r.note("  %s", r.mountName(i))
	cluster.KillProcess(r.Worker(r, r.mountName(i)))(r)
	r.Must(syscall.Statfs(r.Mounts[i], new(syscall.Statfs_t))) // the next worker answers
}

func (r *rig) replaceWorker() { r.lcfs("mount", "--replace", r.anyMount()) }

// mountAgain reads everything through a new mount.
func (r *rig) mountAgain() {
	i := r.Rand.IntN(len(r.Mounts))
	r.note("  %s", r.mountName(i))
	r.settle(func() {
		r.remount(i)
		r.checkVolume(r.Mounts[i])
	})
}

// storeFile writes and syncs a file in place of an older one.
func (r *rig) storeFile(path string, size int) {
	r.removeAll(path)
	r.Must(r.owner.write(path, 0, size))
	r.Must(r.owner.sync())
}

// storeBulk is storeFile for a file that takes at least size bytes of a chunk, also if compressed.
func (r *rig) storeBulk(path string, size int) {
	r.storeFile(path, size/16)
	r.Must(r.owner.writeWith(harness.FillRandom, path, size/16, size))
	r.Must(r.owner.sync())
}

func (r *rig) removeAll(path string) {
	r.update(func(m *model) {
		maps.DeleteFunc(m.files, func(p string, _ *version) bool { return strings.HasPrefix(p+"/", path+"/") })
	})
	r.Must(os.RemoveAll(filepath.Join(r.anyMount(), path)))
}

func (r *rig) storeArchive() { r.storeParts(chooseOne(r, areas...), chooseOne(r, 1, 2)) }

// streamLargeFile reads a new file past the kernel's cache. A near mount then streams it from the
// replicas' files.
func (r *rig) streamLargeFile() {
	path := chooseOne(r, areas...) + "/film"
	r.storeFile(path, 3<<20+r.Rand.IntN(1<<20))
	want := r.now().files[path].content
	for _, mount := range r.Mounts {
		f, err := os.OpenFile(filepath.Join(mount, path), os.O_RDONLY|syscall.O_DIRECT, 0)
		r.Must(err)
		got := make([]byte, len(want))
		_, err = io.ReadFull(f, got)
		if r.Must(errors.Join(err, f.Close())); !bytes.Equal(got, want) {
			r.Fatalf("%s has other bytes in %s", path, mount)
		}
	}
}

// storeParts writes enough bytes for shards: into one chunk, or into several that a mount has to
// merge first.
func (r *rig) storeParts(area string, parts int) {
	const size = 9 << 20
	r.note("  in %s, in %d parts", area, parts)
	for i := range parts {
		path := fmt.Sprint(area, "/archive-", i)
		r.storeBulk(path, size/parts)
		r.verify(filepath.Join(r.Mounts[0], path)) // closes the chunk
	}
}

// awaitShards makes sure that the next actions meet shards.
func (r *rig) awaitShards() {
	r.setReplicas(leastReplicas)
	if r.now().volumeReplicas != 0 {
		r.changeRules(func(m *model) { m.volumeReplicas = 0 }, func() {
			r.lcfs("volume", "set", r.volume, "--replicas", "default")
		})
	}
	r.lcfs("set", "coding=on")
	r.storeParts(areas[0], 1)
	archive := areas[0] + "/archive-0"
	cluster.Wait(r, "the archive to become shards", func() error {
		r.stopIfFailed()
		for _, mount := range r.Mounts { // closes the chunk into which a mount has merged the archive
			r.verify(filepath.Join(mount, archive))
		}
		info, err := r.inspect(filepath.Join(r.Mounts[0], archive))
		if err != nil || !slices.ContainsFunc(info.Chunks, func(c fs.ChunkInfo) bool { return c.Code != "" }) {
			return errors.Join(err, fmt.Errorf("it has %+v", info.Chunks))
		}
		return nil
	})
}

// switchCoding turns shards into replicas for a moment, or until the next switch.
func (r *rig) switchCoding() {
	r.lcfs("set", "coding=off")
	if r.Rand.IntN(3) > 0 {
		r.rest()
		r.lcfs("set", "coding=on")
	}
}

func (r *rig) changeReplicas() { r.setReplicas(5 - r.now().replicas) } // 2 or 3

func (r *rig) setReplicas(n int) {
	inModel := func(m *model) { m.replicas = n }
	r.volumes[0].changeRules(inModel, func() {
		r.volumes[1].changeRules(inModel, func() { r.lcfs("set", fmt.Sprint("replicas=", n)) })
	})
}

// changeSettings changes the settings that no program may notice.
func (r *rig) changeSettings() {
	r.lcfs("set", "balance="+chooseOne(r, "off", "gentle", "fast"), "min-replicas="+chooseOne(r, "1", "2"))
}

// flags returns the options of `lcfs project` or `lcfs volume`. No program reaches the quota.
func (p project) flags() []string {
	replicas, snapshots := "default", "on"
	if p.replicas > 0 {
		replicas = fmt.Sprint(p.replicas)
	}
	if p.unsnapped {
		snapshots = "off"
	}
	return []string{"--replicas", replicas, "--snapshots", snapshots, "--quota", "1G"}
}

func (r *rig) chooseRules() project {
	return project{replicas: chooseOne(r, 0, 2, 3, chunkservers, chunkservers), unsnapped: r.Rand.IntN(2) == 0}
}

func (r *rig) changeProject() { r.setProject(chooseOne(r, areas[1:]...), r.chooseRules()) }

func (r *rig) setProject(area string, p project) {
	r.changeRules(func(m *model) { m.projects[area] = p }, func() {
		r.lcfs(append([]string{"project", "set", filepath.Join(r.anyMount(), area)}, p.flags()...)...)
	})
}

// remakeProject deletes a project, and turns its directory into a new one.
func (r *rig) remakeProject() {
	area, p := chooseOne(r, areas[1:]...), r.chooseRules()
	dir := filepath.Join(r.anyMount(), area)
	r.changeRules(func(m *model) { delete(m.projects, area) }, func() { r.lcfs("project", "delete", dir) })
	r.rest()
	r.settle(func() {
		r.changeRules(func(m *model) { m.projects[area] = p }, func() {
			r.lcfs(append([]string{"project", "create", "--yes", dir}, p.flags()...)...)
		})
		r.recordCopy(r.now().files, area, area)
	})
	r.removeAll(area + ".before")
}

// recordCopy tells the model that a directory of a tree was copied into the volume.
func (r *rig) recordCopy(from tree, dir, to string) {
	r.update(func(m *model) {
		for _, path := range from.below(dir) {
			copied := *from[path]
			m.files[to+strings.TrimPrefix(path, dir)] = &copied
		}
	})
}

// takeSnapshot takes a snapshot as the operator, or as a member.
func (r *rig) takeSnapshot() {
	if r.Rand.IntN(2) == 0 {
		r.volumes[0].takeSnapshotOf(r.volumes)
	} else {
		r.awaitVoters() // a master that is still joining knows no further volume
		r.takeSnapshotOf([]*rig{r}, r.withVolume("--master", chooseOne(r, r.awaitLeader().Masters...).Addr)...)
	}
}

// takeSnapshotOf expects the snapshot to have these volumes, also the programs' unsynced bytes.
func (r *rig) takeSnapshotOf(volumes []*rig, flags ...string) (name string) {
	r.taken++
	name = fmt.Sprint("snapshot-", r.taken)
	r.pause(func() {
		for {
			var answer struct{ Without []string }
			r.Must(json.Unmarshal(r.lcfs(append([]string{"snapshot", "create", "--json", name}, flags...)...), &answer))
			if len(answer.Without) == 0 {
				break
			}
			r.lcfs("snapshot", "delete", filepath.Join(r.volume, name)) // a mount was too slow
			name += "-again"
		}
		for _, v := range volumes {
			v.update(func(m *model) {
				m.snapshots[name] = snapshot{r.volume, maps.Clone(m.files), maps.Clone(m.projects)}
			})
		}
	})
	return name
}

// chooseSnapshot takes a snapshot if there is none.
func (r *rig) chooseSnapshot() string {
	if len(r.now().snapshots) == 0 {
		r.takeSnapshot()
		r.rest()
	}
	return chooseOne(r, slices.Sorted(maps.Keys(r.now().snapshots))...)
}

func (r *rig) dropSnapshot() {
	name := r.chooseSnapshot()
	r.checkSnapshot(r.anyMount(), name)
	r.deleteSnapshot(filepath.Join(r.now().snapshots[name].owner, name))
}

// hasSnapshot reports whether any model has the snapshot that the operator knows by this name.
func (r *rig) hasSnapshot(name string) bool {
	return slices.ContainsFunc(r.volumes, func(v *rig) bool {
		return v.now().snapshots[filepath.Base(name)].files != nil
	})
}

func (r *rig) deleteSnapshot(name string) {
	r.updateAll(func(m *model) { delete(m.snapshots, filepath.Base(name)) })
	r.lcfs("snapshot", "delete", name)
}

// deleteOtherSnapshots deletes the snapshots that the model lacks, such as the scheduled ones.
func (r *rig) deleteOtherSnapshots() {
	r.purgeRecent()
	var all []struct {
		Name   string
		Recent bool
	}
	out, err := r.run("snapshot", "list", "--json", "--all")
	r.Must(errors.Join(err, json.Unmarshal(out, &all)))
	for _, s := range all {
		if !s.Recent && !r.hasSnapshot(s.Name) {
			r.deleteSnapshot(s.Name)
		}
	}
}

// cloneDirectory clones a program's directory, which may lie in another project.
func (r *rig) cloneDirectory() {
	mount, from, to := r.anyMount(), chooseOne(r, r.programs...).dir(chooseOne(r, areas...)), chooseOne(r, areas...)+"/clone"
	r.removeAll(to)
	r.settle(func() {
		r.lcfs("clone", filepath.Join(mount, from), filepath.Join(mount, to))
		r.recordCopy(r.now().files, from, to)
	})
}

// restoreFiles removes a program's directory, and gets it back from a snapshot.
func (r *rig) restoreFiles() {
	name, dir := r.chooseSnapshot(), chooseOne(r, r.programs...).dir(areas[0])
	r.settle(func() {
		r.removeAll(dir)
		r.lcfs("restore-files", "--yes", "--from", name, filepath.Join(r.anyMount(), dir))
		r.recordCopy(r.now().snapshots[name].files, dir, dir)
	})
}

// purgeRecent deletes all recent snapshots. The next ones are so few that they expire during a run.
func (r *rig) purgeRecent() {
	r.lcfs("snapshot", "schedule", "recent=0")
	r.lcfs("snapshot", "schedule", "recent=10")
}

// restoreLastMinute removes a program's directory, and gets it back from a recent snapshot.
func (r *rig) restoreLastMinute() {
	dir, mount := chooseOne(r, r.programs...).dir(areas[0]), r.anyMount()
	r.settle(func() {
		for _, m := range r.Mounts {
			r.lcfs("sync", m)
		}
		mark, before := fmt.Sprint("minute-", time.Now().UnixNano()), r.now().files
		r.Must(os.Mkdir(filepath.Join(mount, mark), 0o755))
		var having []string
		cluster.Wait(r, "a recent snapshot", func() error {
			having, _ = filepath.Glob(filepath.Join(mount, ".snapshots", ".recent-*", mark)) // a valid pattern
			if len(having) == 0 {
				return errors.New("none has " + mark)
			}
			return nil
		})
		r.Must(os.Remove(filepath.Join(mount, mark)))
		r.removeAll(dir)
		r.lcfs("restore-files", "--yes", "--from", filepath.Base(filepath.Dir(having[0])), filepath.Join(mount, dir))
		r.recordCopy(before, dir, dir)
	})
}

func (r *rig) rotateKey() { r.lcfs("key", "rotate", "--mount", r.anyMount()) }

// lendKey admits a machine to the volume, and removes it.
func (r *rig) lendKey() {
	guest, err := keys.NewIdentity()
	r.Must(err)
	r.lcfs("key", "add", "--mount", r.anyMount(), "--label", "guest", "--until", "30d",
		guest.Recipient(), guest.MemberKey())
	r.rest()
	r.lcfs("key", "remove", "--mount", r.anyMount(), "guest")
}

// awaitExpiry admits a machine for a moment, and waits until the owner's mount has removed it.
func (r *rig) awaitExpiry() {
	guest, err := keys.NewIdentity()
	r.Must(err)
	r.lcfs("key", "add", "--mount", r.anyMount(), "--label", "expiring", "--until", "5s", guest.Recipient(), guest.MemberKey())
	r.disturb()
	cluster.Wait(r, "the key to go", func() error {
		r.rest()
		list, err := r.run("key", "list", "--json", "--mount", r.Mounts[0])
		if bytes.Contains(list, []byte(`"expiring"`)) {
			return fmt.Errorf("the keys are %s", list)
		}
		return err
	})
}
