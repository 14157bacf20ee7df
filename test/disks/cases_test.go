package disks

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"lcfs/internal/status"
	"lcfs/test/cluster"
)

// writeChunks writes files with a closed chunk each, until a directory has two more replicas. It
// returns the files of these two.
func (r *rig) writeChunks(prefix, dir string) (there []string) {
	r.Helper()
	for i := 0; len(there) < 2; i++ {
		name := fmt.Sprint(prefix, "-", i)
		r.Must(r.Write(name, 1<<20, 0, nil))
		r.Remount(0) // closes the chunk
		chunks, err := r.listChunks(name)
		if r.Must(err); len(glob(dir, "chunks/*/"+chunks[0].ID+".chunk")) > 0 {
			there = append(there, name)
		} else if i > 20 {
			r.Fatalf("%s gets no replicas", dir)
		}
	}
	r.Whole()
	return there
}

// readFiles reads some files in a mount that has nothing in its cache.
func (r *rig) readFiles(names []string) {
	r.Helper()
	r.Remount(1)
	for _, name := range names {
		r.Must(r.Read(1, name))
	}
}

// wantInStatus checks the text of lcfs status.
func (r *rig) wantInStatus(parts ...string) {
	r.Helper()
	out, _ := r.Command("status").Output() // the exit status is the health
	for _, part := range parts {
		if !strings.Contains(strings.Join(strings.Fields(string(out)), " "), part) {
			r.Fatalf("the status lacks %q:\n%s", part, out)
		}
	}
}

// awaitLog waits until a log has a text so many times.
func (r *rig) awaitLog(path, text string, times int) {
	r.Helper()
	cluster.Wait(r, fmt.Sprintf("%q in %s", text, path), func() error {
		if log, err := os.ReadFile(path); bytes.Count(log, []byte(text)) < times {
			return errors.Join(err, fmt.Errorf("it has %s", log))
		}
		return nil
	})
}

// TestAnyDisk: the only server, whose chunks have one replica, starts with any of its disks.
func TestAnyDisk(t *testing.T) {
	r := newRig(t, cluster.Config{Chunkservers: 1, Replicas: 1}, 5)
	s := r.servers[0]
	first, second := s.bays[0], s.bays[1]
	r.writeChunks("first", first.dir)
	kept := r.writeChunks("second", second.dir)

	t.Log("the settings have another order, and then the disks have other mount points")
	for range 2 {
		r.restart(s, func() { slices.Reverse(s.bays) })
		r.ReadAll()
		r.restart(s, func() {
			a, b := first.unplug(t), second.unplug(t)
			first.plug(t, b)
			second.plug(t, a)
		})
		r.ReadAll()
	}

	t.Log("the first disk is missing")
	r.restart(s, func() { first.unplug(t) })
	if c := r.awaitServer(s, "the disks", func(status.Chunkserver) bool { return true }); !c.Sick[0].Missing {
		t.Errorf("the status has %+v", c.Sick)
	}
	r.wantInStatus("disk " + first.dir + " of " + s.name + " is missing")
	r.Must(r.Write("meanwhile", 1<<20, 0, nil))
	r.readFiles(append(kept, "meanwhile"))
	r.checkBays(s)

	t.Log("it is mounted late")
	r.Up(t, "--set", "disk-wait=10m")
	r.End(s.name)
	started := make(chan error, 1)
	go func() { started <- r.up() }()
	r.awaitLog(filepath.Join(r.Dir, "log", s.name+".log"), "disk is missing: the server waits", 2)
	first.plug(t, s.drives[0])
	r.Must(<-started)
	r.Up(t, "--set", "disk-wait=0s")
	r.checkBays(s)
	r.ReadAll()
	r.Sound()

	t.Log("new disks have an empty folder, and none")
	r.Must(os.MkdirAll(s.drives[3].Dir+"/storage/chunks", 0o700))
	for _, d := range s.drives[3:] {
		b := r.addBay(t, s)
		b.folder = "storage/chunks"
		r.restart(s, func() { b.plug(t, d) })
		kept = append(kept, r.writeChunks(d.name, b.path())...)
	}
	r.ReadAll()

	t.Log("the first disk is lost, and replaced")
	r.restart(s, func() { first.plug(t, s.drives[2]) })
	r.readFiles(kept)

	t.Log("the server starts with the replacement alone")
	r.restart(s, func() {
		for _, b := range s.bays[1:] {
			b.unplug(t)
		}
	})
	r.Must(r.Write("last", 1<<20, 0, nil))
	r.readFiles([]string{"last"})
	r.checkBays(s)
}

// TestFullFirstDisk: a server with a full first disk follows a new leader, and restarts.
func TestFullFirstDisk(t *testing.T) {
	r := newRig(t, cluster.Config{Chunkservers: 1, Replicas: 1}, 2)
	s := r.servers[0]
	for _, name := range []string{"master-1", s.name} {
		r.setFull(s.drives[0], true)
		r.End(name)
		r.start()
		r.Must(r.Write("after "+name, 1<<20, 0, nil))
		r.ReadAll()
		r.checkBays(s)
		full, err := os.ReadFile(s.drives[0].Dir + "/fence")
		r.Must(err)
		if other, err := os.ReadFile(s.drives[1].Dir + "/fence"); !bytes.Equal(full, other) {
			t.Errorf("the full disk has the fence %x, and the other one %x, %v", full, other, err)
		}
	}
	r.Sound()
}

// TestDiskComesBack returns a disk whose replicas have been rebuilt, and of which one belongs to a
// file that was deleted meanwhile. Only that one stays, in quarantine, until the operator
// deletes it.
func TestDiskComesBack(t *testing.T) {
	t.Run("rebuilt on the same server", func(t *testing.T) { testDiskComesBack(t, 2) })
	t.Run("rebuilt on other servers", func(t *testing.T) { testDiskComesBack(t, 3) })
}

func testDiskComesBack(t *testing.T, servers int) {
	r := newRig(t, cluster.Config{Chunkservers: servers, Replicas: 2}, 2)
	r.MustRun(t, "set", "balance=off")
	s := r.servers[0]
	stays, away := s.drives[0], s.drives[1]
	deleted := r.writeChunks("file", away.Dir)[0]
	chunks, err := r.listChunks(deleted)
	r.Must(err)
	r.restart(s, func() {
		s.bays[1].unplug(t)
		r.setFull(stays, servers > 2)
	})
	r.Must(os.Remove(filepath.Join(r.Mounts[0], deleted)))
	delete(r.Sums, deleted)
	r.awaitKnownReplicas()
	for _, path := range listReplicas(away.Dir) {
		isRebuiltHere := len(glob(stays.Dir, "chunks/*/"+filepath.Base(path))) > 0
		if chunkOf(path) != chunks[0].ID && isRebuiltHere != (servers == 2) {
			t.Fatalf("%s is rebuilt on its own server: %v", path, isRebuiltHere)
		}
	}

	r.restart(s, func() {
		s.bays[1].plug(t, away)
		r.setFull(stays, false)
	})
	r.awaitKnownReplicas()
	cluster.Wait(t, "the superseded replicas to go", func() error {
		if found := cluster.ListQuarantined(r.rack + "/*"); len(found) != 1 || chunkOf(found[0]) != chunks[0].ID {
			return fmt.Errorf("the quarantine has %v", found)
		}
		return nil
	})
	r.awaitQuarantineInStatus(s)
	r.wantInStatus("HEALTHY", "MiB in quarantine", "delete the files in the folder quarantine")
	for _, path := range glob(away.Dir, "quarantine/*") {
		r.Must(os.Remove(path))
	}
	r.awaitQuarantineInStatus(s)
	r.ReadAll()
	r.Sound()
}

// startElsewhere starts a chunkserver with one drive and addresses of its own, as on another
// machine. end waits for its exit status; with kill, it ends the process first.
func (r *rig) startElsewhere(d *drive) (addr, log string, end func(kill bool) int) {
	addr, log = cluster.FreeAddress(), filepath.Join(r.TempDir(), "log")
	f, err := os.Create(log)
	r.Must(err)
	defer f.Close()
	cmd := r.Command("chunkserver", "--disk", d.Dir, "--listen", addr, "--gossip=", "--http=")
	cmd.Stderr = f
	r.Must(cmd.Start())
	wait := sync.OnceValue(func() int {
		_ = cmd.Wait() // the status tells
		return cmd.ProcessState.ExitCode()
	})
	end = func(kill bool) int {
		if kill {
			_ = cmd.Process.Kill() // it may have ended
		}
		return wait()
	}
	r.Cleanup(func() { end(true) })
	return addr, log, end
}

// TestOneServerOnTwoMachines: of two machines with one disk each, only the first serves. Once the
// server is removed, neither does.
func TestOneServerOnTwoMachines(t *testing.T) {
	r := newRig(t, cluster.Config{Chunkservers: 2, Replicas: 2}, 2)
	s := r.servers[0]
	moved := s.drives[0]
	r.writeChunks("before", moved.Dir)
	r.restart(s, func() { s.bays[0].unplug(t) })
	had := listReplicas(moved.Dir)
	addr, log, end := r.startElsewhere(moved)
	r.awaitLog(log, "ready, but not serving", 1)
	r.writeChunks("beside", s.drives[1].Dir)
	r.awaitServer(s, "the duplicate", func(c status.Chunkserver) bool {
		return c.Addr != addr && c.Duplicate != nil && c.Duplicate.Addr == addr
	})
	r.wantInStatus("if each machine has some of the server's disks, put all into one")
	r.ReadAll()
	if has := listReplicas(moved.Dir); !slices.Equal(has, had) {
		t.Errorf("the second machine had %v, and has %v", had, has)
	}
	end(true)

	r.End(s.name)
	r.MustRun(t, "server", "remove", s.name)
	mark := filepath.Join(r.Dir, "run", s.name)
	r.Must(os.Rename(mark+".joined", mark+".left"))
	for _, d := range s.drives {
		_, log, end := r.startElsewhere(d)
		r.awaitLog(log, "Replace one server", 1)
		if code := end(false); code != 5 {
			t.Errorf("with %s, the removed server ends with status %d", d.name, code)
		}
	}
	r.awaitServer(s, "the removal", func(c status.Chunkserver) bool { return c.State == status.Left })
	r.ReadAll()
}

// TestLastRelease: the last release and this version take turns on the disks that the former has
// set up, each time under a new leader. After the first turn, the order of the disks is free.
func TestLastRelease(t *testing.T) {
	old := cluster.Release(t, cluster.LastRelease)
	r := newRig(t, cluster.Config{Chunkservers: 1, Replicas: 1, Programs: map[string]string{"chunkserver-1": old}}, 2)
	s := r.servers[0]
	r.writeChunks("old", s.drives[1].Dir)
	for i, program := range []string{"", old, "", old, ""} {
		r.restart(s, func() {
			r.End("master-1")
			r.Must(r.SetProgram(s.name, program))
			if i == 2 {
				slices.Reverse(s.bays)
			}
		})
		r.Must(r.Write(fmt.Sprint(i), 1<<20, 0, nil))
		r.ReadAll()
	}
	r.Sound()
	if found := cluster.ListQuarantined(r.rack + "/*"); len(found) > 0 {
		t.Errorf("the quarantine has %v", found)
	}
}
