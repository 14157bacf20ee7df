package together

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"lcfs/test/cluster"
)

const (
	lastingVolume = "team"    // has mounts, programs and a model, like the first volume
	passingVolume = "passing" // is created and destroyed over and over
)

// inAnyVolume lets an action choose between the first and the lasting volume.
func inAnyVolume(take func(*rig)) func(*rig) {
	return func(r *rig) {
		if r = chooseOne(r, r.volumes...); r.volume != "" {
			r.note("  in the volume %s", r.volume)
		}
		take(r)
	}
}

// mountName returns the name of the process behind one of the volume's mounts.
func (r *rig) mountName(i int) string { return fmt.Sprint("mount-", r.firstMount+i+1) }

func (r *rig) remount(i int) { r.Remount(r.firstMount + i) }

func (r *rig) listAllMounts() []string {
	return slices.Concat(r.volumes[0].Mounts, r.volumes[1].Mounts)
}

// endMounts ends the mounts of all volumes.
func (r *rig) endMounts() {
	for _, v := range r.volumes {
		v.End(v.mountName(0))
		v.End(v.mountName(1))
	}
}

// withVolume adds the option that chooses the volume to a command.
func (r *rig) withVolume(args ...string) []string {
	if r.volume == "" {
		return args
	}
	return append(args, "--volume", r.volume)
}

// keyDirs returns a pattern for the volume's directory in a state directory.
func (r *rig) keyDirs(state string) string {
	if r.volume != "" {
		state = filepath.Join(state, "volumes", r.volume)
	}
	return state + "/*"
}

// keyFile returns the key that has made the volume.
func (r *rig) keyFile() string {
	found, err := filepath.Glob(r.keyDirs(filepath.Join(r.Dir, "state")) + "/volume.key")
	r.Must(err)
	return found[0]
}

// createVolume creates a further volume, and mounts it in the background.
func (r *rig) createVolume(name string, rules ...string) (point string) {
	point = filepath.Join(r.Dir, name)
	r.Must(os.MkdirAll(point, 0o755))
	token := r.lcfs(append([]string{"volume", "create", name}, rules...)...)
	r.Cleanup(func() { _, _ = r.run("umount", point) }) // it is only mounted after a failure
	r.lcfs("mount", "--volume", name, "--join", strings.TrimSpace(string(token)), point)
	return point
}

// mountLastingVolume has scripts/cluster-up look after a mount for each program.
func (r *rig) mountLastingVolume(programs ...string) {
	r.lcfs("umount", r.createVolume(r.volume, "--quota", "4G"))
	var args []string
	for i, program := range programs {
		point := filepath.Join(r.Dir, fmt.Sprint(r.volume, "-", i+1))
		script := fmt.Appendf(nil, "#!/bin/sh\nexec %q \"$@\" --volume %s\n", program, r.volume)
		r.Must(errors.Join(os.WriteFile(point+".sh", script, 0o755), r.SetProgram(r.mountName(i), point+".sh")))
		r.Mounts, args = append(r.Mounts, point), append(args, "--mount", point)
	}
	r.Up(r, args...)
}

// changeVolume gives the lasting volume other rules, and keeps it out of one snapshot.
func (r *rig) changeVolume() {
	v, p := r.volumes[1], project{replicas: chooseOne(r, 0, 2, 3), unsnapped: true}
	v.changeRules(func(m *model) { m.volumeReplicas = p.replicas }, func() {
		r.lcfs(append([]string{"volume", "set", v.volume}, p.flags()...)...)
	})
	r.takeSnapshotOf(r.volumes[:1])
	r.rest()
	r.lcfs("volume", "set", v.volume, "--snapshots", "on", "--quota", chooseOne(r, "none", "4G"),
		"--snapshot-limit", chooseOne(r, "none", "default", "20G"))
}

// suspendVolume makes the programs of the lasting volume wait for a moment.
func (r *rig) suspendVolume() {
	r.lcfs("volume", "set", lastingVolume, "--suspend")
	r.rest()
	r.lcfs("volume", "set", lastingVolume, "--resume")
}

// mountSubdirectory reads an area through a mount of its own, before and after a takeover.
func (r *rig) mountSubdirectory() {
	home, err := os.MkdirTemp(r.Dir, "part-")
	area := chooseOne(r, areas...)
	point := filepath.Join(home, area)
	r.Must(errors.Join(err, os.Mkdir(point, 0o755)))
	r.lcfs(r.withVolume("mount", "--subdir", area, point)...)
	r.settle(func() { r.Must(compareTree(home, area, r.now().files)) })
	r.lcfs("mount", "--replace", point)
	r.rest()
	r.settle(func() { r.Must(compareTree(home, area, r.now().files)) })
	r.lcfs("umount", point)
}

// replaceVolume reads the passing volume, which had no mount during the last actions, and destroys
// it under that mount. It leaves a new volume of that name, whose data only a snapshot has in part.
func (r *rig) replaceVolume() {
	point, words := filepath.Join(r.Dir, passingVolume), filepath.Join(r.Dir, "passphrase")
	if r.passing != nil {
		r.lcfs("mount", "--volume", passingVolume, "--passphrase-file", words, point)
		r.lcfs("mount", "--replace", point)
		r.Must(compareTree(r.Dir, passingVolume, r.passing))
		r.destroyPassingVolume()
		r.lcfs("umount", point)
	}
	r.createVolume(passingVolume, "--replicas", chooseOne(r, "2", "3"))
	content := r.randomBytes(chooseOne(r, 100, 1<<20, 9<<20))
	r.Must(os.WriteFile(point+"/file", r.randomBytes(1<<20), 0o644))
	r.lcfs("snapshot", "create", "--volume", passingVolume)
	r.Must(errors.Join(os.WriteFile(point+"/file", content, 0o644), os.WriteFile(words, []byte("four words to open it"), 0o600)))
	r.lcfs("umount", point)
	r.lcfs("key", "protect", "--volume", passingVolume, "--new-passphrase-file", words)
	r.passing = tree{passingVolume + "/file": newVersion(content)}
}

func (r *rig) randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{byte(r.Rand.Uint32())}).Read(b) // it never fails
	return b
}

// destroyPassingVolume asks the masters whether the volume exists, as a restore may bring it back.
func (r *rig) destroyPassingVolume() {
	if strings.Contains(string(r.lcfs("volume", "list", "--json")), `"`+passingVolume+`"`) {
		r.lcfs("volume", "destroy", passingVolume, "--yes")
	}
	r.passing = nil
}

// fillDisks lets a volume without a quota take all room, and keep it with a snapshot. The other
// volumes must stay whole, and get the room when that volume is destroyed.
func (r *rig) fillDisks() {
	r.destroyPassingVolume()
	r.awaitSpare()
	r.backup = nil // full disks end its hold
	defer r.excuse("", 1)()
	point, content := r.createVolume(passingVolume), r.randomBytes(8<<20)
	r.settle(func() {
		r.closeChunks()
		cluster.Wait(r, "the disks to shrink", func() error { return r.leaveFree(1 << 30) }) // a move may take the room
		defer r.restoreDisks()
		checkProtected := r.beginProtection()
		var err error
		for n := 0; err == nil; n++ {
			err = writeSynced(fmt.Sprint(point, "/", n), content)
		}
		if r.note("  %v", err); !errors.Is(err, syscall.ENOSPC) {
			r.Fatal(err)
		}
		checkProtected()
		r.lcfs("snapshot", "create", "--volume", passingVolume)
		for _, v := range r.volumes {
			v.checkFiles(v.anyMount())
		}
		r.destroyPassingVolume()
		r.lcfs("umount", point)
		for _, v := range r.volumes {
			probe := filepath.Join(v.anyMount(), "probe")
			cluster.Wait(r, "room for "+probe, func() error { return writeSynced(probe, content) })
			r.Must(os.Remove(probe))
		}
	})
	r.awaitSpare()
}

func writeSynced(path string, content []byte) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	return errors.Join(err, f.Sync(), f.Close())
}
