package together

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"lcfs/internal/status"
	"lcfs/test/harness"
)

// destination returns the directory with the offsite copies.
func (r *rig) destination() string {
	dir := r.dataDir("offsite")
	r.Must(os.MkdirAll(dir, 0o700))
	return dir
}

// offsiteRun returns the command that makes a copy. Its rule lets nearly each run free objects.
func (r *rig) offsiteRun() []string {
	return []string{"offsite", "run", r.destination(), "--keep", "last=2"}
}

// killEarly starts a command on a master, and kills it at a random moment.
func (r *rig) killEarly(within time.Duration, args ...string) {
	cmd := r.Command(append(args, "--data-dir", r.dataDir(chooseOne(r, r.listServers("master")...)))...)
	r.Must(cmd.Start())
	time.Sleep(time.Duration(r.Rand.Int64N(int64(within))))
	_ = cmd.Process.Kill() // it may have ended
	r.note("  an early 'lcfs %s %s' ends with %v", args[0], args[1], cmd.Wait())
}

// sendCopy makes an offsite copy while the programs work, after a run that was killed. A soak takes
// another action meanwhile.
func (r *rig) sendCopy() {
	r.killEarly(500*time.Millisecond, r.offsiteRun()...)
	if isSoak() {
		slow, ended := append(r.offsiteRun(), "--limit", "4M"), make(chan error, 1)
		go func() {
			_, err := r.run(slow...)
			ended <- err
		}()
		chooseOne(r, r.rotateKey, r.switchCoding, r.dropSnapshot, r.storeArchive, r.restartChunkserver,
			r.drainChunkserver, r.killWorker, r.backUp)()
		r.Must(<-ended)
	} else {
		r.lcfs(r.offsiteRun()...)
	}
	r.lcfs("offsite", "check", "--all", r.destination())
}

// damageDestination deletes, cuts or flips one file of the destination. After the next run and
// check, the status has to name the destination, until the administrator has followed its advice.
func (r *rig) damageDestination() {
	dest := r.destination()
	r.lcfs(r.offsiteRun()...) // it frees what a killed run has left
	pattern := chooseOne(r, "lcfs-ledger", "copies/*", "objects/*/*", "objects/*/*")
	files, _ := filepath.Glob(filepath.Join(dest, chooseOne(r, "", "", "spare"), pattern)) // a valid pattern
	file, harm := chooseOne(r, files...), chooseOne(r, "deleted", "cut", "flipped")
	intact, err := os.ReadFile(file)
	info, statErr := os.Stat(file)
	r.Must(errors.Join(err, statErr))
	at, rotten := r.Rand.IntN(len(intact)), bytes.Clone(intact)
	r.note("  %s is %s, at %d of %d", file, harm, at, len(intact))
	switch rotten[at] ^= 1; harm {
	case "deleted":
		r.Must(os.Remove(file))
	case "cut":
		r.Must(os.Truncate(file, int64(at)))
	default:
		r.Must(errors.Join(os.WriteFile(file, rotten, 0o600), os.Chtimes(file, info.ModTime(), info.ModTime())))
	}
	r.lcfs("offsite", "run", dest, "--keep", "last=9") // no copy expires with the damage
	r.isDestinationIntact()

	for round := 0; ; round++ {
		s := r.awaitLeader()
		i := slices.IndexFunc(s.Reasons, func(k status.Reason) bool {
			return k.Health == status.Degraded && strings.Contains(k.What, dest)
		})
		if i < 0 && round > 0 {
			break
		} else if i < 0 || s.Health == status.Healthy || round == 4 {
			r.Fatalf("after %d rounds of advice, the status is %s: %+v", round, s.Health, s.Reasons)
		}
		r.note("  the status says: %s; %s", s.Reasons[i].What, s.Reasons[i].Remedy)
		for _, match := range quoted.FindAllStringSubmatch(s.Reasons[i].Remedy, -1) {
			r.follow(match[1])
		}
	}
	if !r.isDestinationIntact() { // a copy that stays has the file; the other actions want no damage
		r.Must(os.WriteFile(file, intact, 0o600))
		r.lcfs(append(r.offsiteRun(), "--check-all")...)
		r.lcfs("offsite", "check", "--all", dest)
	}
	r.sampleHealth()
}

func (r *rig) isDestinationIntact() bool {
	_, err := r.run("offsite", "check", "--all", r.destination())
	if r.note("  the check ends with %v", err); err != nil && exitStatus(err) != 4 {
		r.Fatal(err)
	}
	return err == nil
}

// sendKnownCopy makes a copy that matches the model. The programs have to be settled.
func (r *rig) sendKnownCopy() {
	for _, mount := range r.listAllMounts() {
		r.lcfs("sync", mount)
	}
	r.lcfs(r.offsiteRun()...)
}

// restoreCopy reads a copy on a laptop: straight from the destination, and restored into a local
// volume.
func (r *rig) restoreCopy() {
	home, err := os.MkdirTemp(r.Dir, "laptop-")
	r.Must(err)
	lasting, point, beside := r.volumes[1], filepath.Join(home, "mnt"), filepath.Join(home, lastingVolume)
	r.Must(errors.Join(os.Mkdir(point, 0o755), os.Mkdir(beside, 0o755)))
	onLaptop := func(args ...string) string {
		r.note("  on a laptop: lcfs %s", strings.Join(args, " "))
		cmd := r.Command(args...)
		cmd.Env = append(harness.EnvWithoutSettings(), "LCFS_CONFIG="+os.DevNull, "TMPDIR="+home,
			"LCFS_STATE_DIR="+home+"/keys")
		var said bytes.Buffer
		cmd.Stderr = &said
		out, err := cmd.Output()
		if err != nil {
			r.Fatalf("%v: %s%s", err, out, &said)
		}
		return strings.TrimSpace(string(out))
	}
	r.settle(func() {
		if isSoak() { // later keys may know a newer keyring than the copy has, and then refuse it
			r.Must(exec.Command("cp", "-aT", r.Dir+"/state/volumes", home+"/volumes").Run())
		}
		r.sendKnownCopy()
		v, mount := chooseOne(r, r.volumes...), []string{"mount", "--offsite", r.destination(), "--key", r.keyFile(), point}
		if v == lasting {
			mount = append(v.withVolume(mount...), "--volume-key", v.keyFile())
		}
		onLaptop(mount...)
		v.checkFiles(point)
		onLaptop("umount", point)

		data := "--data-dir=" + filepath.Join(home, "data")
		onLaptop("restore", data, r.destination(), "--key", r.keyFile())
		onLaptop("mount", data, point)
		onLaptop("offsite", "fetch", data, r.destination())
		r.checkVolume(point)
		if isSoak() { // the owner tries the restore with a copy of its keys
			r.Must(exec.Command("cp", "-aT", home+"/volumes", home+"/keys/volumes").Run())
			token := onLaptop(lasting.withVolume("token", "create", data)...)
			onLaptop(lasting.withVolume("mount", "--join", token, beside)...)
			lasting.checkVolume(beside)
			onLaptop("umount", beside)
		}
		onLaptop("umount", point)
	})
	r.Must(os.RemoveAll(home))
}

// loseDisks empties the disks of too many chunkservers right after a copy, and fetches the chunks.
func (r *rig) loseDisks() {
	r.awaitSpare()
	defer r.excuse("", 1)()
	r.settle(func() {
		r.endMounts()  // or compaction could move bytes into a chunk that the copy lacks
		r.backup = nil // no copy may have the chunks that only the backup needs
		r.lcfs(r.offsiteRun()...)
		victims := r.listServers("chunkserver")
		r.Rand.Shuffle(len(victims), func(i, j int) { victims[i], victims[j] = victims[j], victims[i] })
		victims = victims[:chooseOne(r, 2, 3, chunkservers)]
		r.note("  %v lose their replicas", victims)
		for _, name := range victims {
			r.Kill(r, name)
			for _, dir := range r.listDisks(name) {
				folders, _ := filepath.Glob(dir + "/chunks/*") // a valid pattern
				for _, folder := range folders {
					r.Must(os.RemoveAll(folder))
				}
			}
		}
		r.Up(r)
		r.killEarly(300*time.Millisecond, "offsite", "fetch", r.destination())
		r.note("  %s", bytes.TrimSpace(r.lcfs("offsite", "fetch", r.destination())))
		for _, v := range r.volumes {
			v.checkVolume(v.anyMount())
		}
	})
	r.awaitSpare()
}

// fetchAsAdvised allows the exit status 4: the chunks may be of a time without a copy.
func (r *rig) fetchAsAdvised() {
	if copies, _ := filepath.Glob(r.destination() + "/copies/*"); len(copies) == 0 { // a valid pattern
		return
	}
	if _, err := r.run("offsite", "fetch", r.destination()); err != nil && exitStatus(err) != 4 {
		r.Fatal(err)
	}
}
