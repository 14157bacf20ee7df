package together

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/pkg/sftp"

	"lcfs/test/cluster"
	"lcfs/test/harness"
)

const (
	draftPrefix  = ".lcfs-put-"
	copierNames  = 8 // in each area
	copierRest   = 5 * time.Second
	mostFailures = 3 // of one copier in a seed, apart from those that a stall or a suspension explains
)

// A copier is a machine that has joined a volume, and has no mount. It joins once, so its key
// directory has to outlast all actions. It knows the masters only from that directory.
type copier struct {
	*program               // has the random numbers, and the mounts that check the copier's work
	home            string // has the key directory and the local trees
	lcfs            string // near or far
	steps, failures int
}

// joinCopier invites the volume's copier. One of the two volumes has a far one.
func (r *rig) joinCopier() {
	home, err := os.MkdirTemp(r.Dir, "copier-")
	r.Must(err)
	r.copier = &copier{program: r.newProgram(programs+1, r.Mounts...), home: home, lcfs: r.Command().Path}
	if (r.seed%2 == 0) == (r.volume == "") {
		r.copier.lcfs = filepath.Join(r.disk, farProgram)
	}
	r.Cleanup(func() {
		r.note("the copier of volume %q has taken %d steps, with %d failures", r.volume, r.copier.steps, r.copier.failures)
	})
	invitation, wait := harness.StartInviter(r, r.Command("key", "invite", "--mount", r.Mounts[0], "--label", "copier"))
	join := r.copier.command("join", "-")
	join.Stdin = strings.NewReader(invitation + "\n")
	r.Must(awaitCommand(join, join.Start()))
	if said, err := wait(); err != nil {
		r.Fatalf("lcfs key invite: %v\n%s", err, said)
	}
}

// command returns a command of lcfs on the copier's machine.
func (c *copier) command(args ...string) *exec.Cmd {
	cmd := exec.Command(c.lcfs, c.r.withVolume(args...)...)
	cmd.Env = append(harness.EnvWithoutSettings(), "LCFS_CONFIG="+os.DevNull, "LCFS_STATE_DIR="+c.home+"/keys")
	cmd.Stderr = new(bytes.Buffer)
	return cmd
}

func (c *copier) run(args ...string) error {
	cmd := c.command(args...)
	return awaitCommand(cmd, cmd.Start())
}

// awaitCommand waits for a copier's command. err is the result of its start.
func awaitCommand(cmd *exec.Cmd, err error) error {
	if err == nil {
		defer time.AfterFunc(hangsAfter, func() { _ = cmd.Process.Kill() }).Stop() // it may have ended
		err = cmd.Wait()
	}
	if err != nil {
		return fmt.Errorf("lcfs %s: %w\n%s", strings.Join(cmd.Args[1:], " "), err, cmd.Stderr)
	}
	return nil
}

// step puts, gets or edits the copier's directory in one area. A mount has to show the result.
func (c *copier) step() error {
	c.steps++
	dir := c.chooseArea() + "/copier"
	uses := []func(string) error{c.put, c.put, c.get, c.edit, c.editThroughPort, c.moveAround, c.putOlder}
	if len(c.r.now().files.below(dir)) == 0 {
		uses = uses[:1]
	}
	if err := uses[c.random.IntN(len(uses))](dir); err != nil {
		return err
	}
	return compareTree(c.chooseMount(), dir, c.r.now().files) // a draft would be a file too many
}

// repeat runs a command until it succeeds, as its user would, and calls check after each failure.
func (c *copier) repeat(command, check func() error) error {
	for first := time.Now(); ; time.Sleep(time.Second) {
		began := time.Now()
		err := command()
		if err == nil {
			return nil
		}
		c.r.note("a copier's command fails: %v", err)
		if !c.r.stalledSince(began.Add(-noticeWithin)) && !strings.Contains(err.Error(), "suspended") {
			c.failures++
		}
		if exitStatus(err) != 1 || c.failures > mostFailures || time.Since(first) > hangsAfter {
			return err
		}
		if err := check(); err != nil {
			return err
		}
	}
}

// makeTree writes new content for some of the names in dir to a local directory, and returns both.
func (c *copier) makeTree(random *rand.Rand, dir string, names int) (local string, files tree, err error) {
	local, err = os.MkdirTemp(c.home, "tree-")
	files = tree{}
	for _, n := range random.Perm(names)[:names/2] {
		name := fmt.Sprint("/", n%3, "/", n)
		content := make([]byte, 1+random.IntN(longestWrite>>(3*random.IntN(3))))
		harness.FillMixed(random, content)
		files[dir+name] = newVersion(content)
		err = errors.Join(err, os.MkdirAll(filepath.Dir(local+name), 0o755), os.WriteFile(local+name, content, 0o644))
	}
	return local, files, err
}

// put replaces and adds files. Their bytes must have their copies when the command has ended.
func (c *copier) put(dir string) error {
	local, files, err := c.makeTree(c.random, dir, copierNames)
	if err != nil {
		return err
	}
	defer os.RemoveAll(local)
	mount, began, failed := c.chooseMount(), time.Now(), false
	put := func() error {
		return c.repeat(func() error { return c.run("put", local, dir) }, func() error {
			failed = true
			_, _, err := c.r.checkOldOrNew(mount, dir, files)
			return err
		})
	}
	if err := put(); err != nil {
		return err
	}
	c.r.update(func(m *model) { maps.Copy(m.files, files) })
	for failed && len(listDrafts(mount, dir)) > 0 && time.Since(began) < hangsAfter {
		time.Sleep(time.Second)
		if err := put(); err != nil {
			return err
		}
	}
	path := files.below(dir)[0]
	return c.r.checkSynced(&write{mount, path, 0, len(files[path].content), began})
}

func listDrafts(mount, dir string) []string {
	found, _ := filepath.Glob(filepath.Join(mount, dir, "*", draftPrefix+"*")) // a valid pattern
	return found
}

// checkOldOrNew checks a directory after a put of files that has not succeeded. Each file has to be
// as in the model, or as in files. It counts the new files and the drafts.
func (r *rig) checkOldOrNew(mount, dir string, files tree) (copied, drafts int, err error) {
	got, err := readTree(mount, dir)
	if _, statErr := os.Stat(filepath.Join(mount, dir)); errors.Is(statErr, fs.ErrNotExist) {
		err = nil
	}
	old := r.now().files
	for _, path := range old.below(dir) {
		if got[path] == "" {
			err = errors.Join(err, fmt.Errorf("%s is missing after an unfinished put", path))
		}
	}
	for path, sum := range got {
		switch {
		case strings.HasPrefix(filepath.Base(path), draftPrefix):
			drafts++
		case files[path] != nil && files[path].sum == sum:
			copied++
		case old[path] == nil || old[path].sum != sum:
			err = errors.Join(err, fmt.Errorf("%s is neither old nor new after an unfinished put", path))
		}
	}
	return copied, drafts, err
}

func (c *copier) get(dir string) error { return c.getAndCompare(dir, c.r.now().files) }

// getAndCompare copies a directory out of the volume. A failed get must leave only whole files.
func (c *copier) getAndCompare(dir string, want tree, flags ...string) error {
	local, err := os.MkdirTemp(c.home, "got-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(local)
	args := append([]string{"get", dir, filepath.Join(local, dir)}, flags...)
	if err := c.repeat(func() error { return c.run(args...) }, func() error {
		got, err := readTree(local, "")
		for path, sum := range got {
			if v := want[path[1:]]; v == nil || v.sum != sum {
				err = errors.Join(err, fmt.Errorf("a failed get has left other bytes in %s", path))
			}
		}
		return err
	}); err != nil {
		return err
	}
	return compareTree(local, dir, want)
}

// edit changes a file through lcfs sftp. Only the start of the server may fail.
func (c *copier) edit(dir string) error {
	paths := c.r.now().files.below(dir)
	path := paths[c.random.IntN(len(paths))]
	return c.repeat(func() error {
		cmd := c.command("sftp")
		in, inErr := cmd.StdinPipe()
		out, outErr := cmd.StdoutPipe()
		if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
			return err
		}
		defer time.AfterFunc(hangsAfter, func() { _ = cmd.Process.Kill() }).Stop() // it may have ended
		client, err := sftp.NewClientPipe(out, in)
		if err != nil { // nothing has changed, so the command may run again
			_ = in.Close()
			return errors.Join(awaitCommand(cmd, nil), err)
		}
		err = errors.Join(c.changeFile(client, path), client.Close(), awaitCommand(cmd, nil))
		if err != nil {
			return fmt.Errorf("SFTP on %s: %s", path, err.Error()) // without the exit status, so it is not repeated
		}
		return nil
	}, func() error { return nil })
}

// changeFile patches and reads a file, and then renames, truncates or removes it.
func (c *copier) changeFile(client *sftp.Client, path string) error {
	old := c.r.now().files[path].content
	patch, offset := make([]byte, 1+c.random.IntN(longestWrite/4)), c.random.IntN(len(old)+1000)
	harness.FillMixed(c.random, patch)
	content := resizedCopy(old, max(len(old), offset+len(patch)))
	copy(content[offset:], patch)
	f, err := client.OpenFile(path, os.O_RDWR)
	if err != nil {
		return err
	}
	written := &write{c.chooseMount(), path, offset, len(patch), time.Now()}
	var seen bytes.Buffer
	_, err = f.WriteAt(patch, int64(offset))
	_, readErr := f.WriteTo(&seen)
	if err := errors.Join(err, readErr, f.Close()); err != nil {
		return err
	}
	if c.store(path, content); !bytes.Equal(seen.Bytes(), content) {
		return errors.New("it reads other bytes than were written")
	}
	if err := errors.Join(c.read(path), c.r.checkSynced(written)); err != nil {
		return err
	}
	switch to := filepath.Dir(path) + "/renamed"; {
	case c.random.IntN(2) == 0 && to != path:
		c.r.update(func(m *model) {
			m.files[to] = m.files[path]
			delete(m.files, path)
		})
		return client.PosixRename(path, to)
	case c.random.IntN(2) == 0:
		c.store(path, content[:offset+1])
		return client.Truncate(path, int64(offset+1))
	}
	c.r.update(func(m *model) { delete(m.files, path) })
	return client.Remove(path)
}

// getAllFiles has the copier get the files of the mounts, and those of a snapshot.
func (r *rig) getAllFiles() {
	name := r.chooseSnapshot()
	r.settle(func() {
		c, m := r.copier, r.now()
		r.Must(c.getAndCompare(areas[0], m.snapshots[name].files, "--from", name))
		r.Must(c.getAndCompare(chooseOne(r, areas...), m.files))
	})
}

// killPut kills a put that replaces and adds files, soon after its first draft. Later puts have to
// complete the tree, and remove the drafts.
func (r *rig) killPut() {
	const names = 120
	c, dir, mount := r.copier, chooseOne(r, areas...)+"/killed", r.anyMount()
	r.removeAll(dir)
	local, files, err := c.makeTree(r.Rand, dir, names)
	r.Must(err)
	r.Must(errors.Join(c.run("put", local, dir), os.RemoveAll(local)))
	r.update(func(m *model) { maps.Copy(m.files, files) })
	r.Must(compareTree(mount, dir, files))

	local, files, err = c.makeTree(r.Rand, dir, names)
	r.Must(err)
	cmd, ended := c.command("put", local, dir), make(chan error, 1)
	r.Must(cmd.Start())
	go func() { ended <- awaitCommand(cmd, nil) }()
	for len(ended) == 0 && len(listDrafts(mount, dir)) == 0 {
		time.Sleep(5 * time.Millisecond)
	}
	time.Sleep(time.Duration(r.Rand.Int64N(int64(chooseOne(r, 20*time.Millisecond, 400*time.Millisecond)))))
	_ = cmd.Process.Kill() // it may have ended
	result := <-ended
	r.disturb()
	copied, drafts, err := r.checkOldOrNew(r.anyMount(), dir, files)
	r.note("  a put into %s leaves %d of %d files and %d drafts, and ends with %v", dir, copied, len(files), drafts, result)
	if r.Must(err); exitStatus(result) > 0 || result == nil && (copied < len(files) || drafts > 0) {
		r.Fatalf("the put has failed by itself, or has succeeded without its work: %v", result)
	}
	cluster.Wait(r, "a put to remove the drafts", func() error {
		r.stopIfFailed()
		r.Must(c.run("put", local, dir))
		if found := listDrafts(mount, dir); len(found) > 0 {
			return fmt.Errorf("%s has %v", dir, found)
		}
		return nil
	})
	r.update(func(m *model) { maps.Copy(m.files, files) })
	r.Must(errors.Join(compareTree(mount, dir, r.now().files), os.RemoveAll(local)))
}

// resumeCopies kills the put of a large file, and then its get. The next runs have to complete
// them.
func (r *rig) resumeCopies() {
	c, dir := r.copier, chooseOne(r, areas...)+"/resumed"
	local, err := os.MkdirTemp(c.home, "large-")
	r.Must(err)
	content := make([]byte, 40<<20)
	harness.FillMixed(r.Rand, content)
	r.Must(os.WriteFile(local+"/image", content, 0o644))
	resume := func(verb, from, to, shown string) {
		cmd, ended := c.command(verb, from, to), make(chan error, 1)
		r.Must(cmd.Start())
		go func() { ended <- awaitCommand(cmd, nil) }()
		var found []string
		for ; len(ended) == 0 && len(found) < 2; time.Sleep(5 * time.Millisecond) { // the draft and its checkpoint
			found, _ = filepath.Glob(shown + "/.lcfs-*")
		}
		_ = cmd.Process.Kill() // it may have ended
		r.note("  a %s of a large file ends with %v", verb, <-ended)
		r.disturb()
		cluster.Wait(r, "a "+verb+" to remove the drafts", func() error {
			r.stopIfFailed()
			r.Must(c.run(verb, from, to))
			if found, _ := filepath.Glob(shown + "/.lcfs-*"); len(found) > 0 {
				return fmt.Errorf("%s has %v", to, found)
			}
			return nil
		})
	}
	resume("put", local, dir, filepath.Join(r.anyMount(), dir))
	r.update(func(m *model) { m.files[dir+"/image"] = newVersion(content) })
	r.Must(compareTree(r.anyMount(), dir, r.now().files))
	resume("get", dir, local+"/back", local+"/back")
	got, err := os.ReadFile(local + "/back/image")
	if r.Must(errors.Join(err, os.RemoveAll(local))); !bytes.Equal(got, content) {
		r.Fatalf("the resumed get of %s has wrong bytes", dir)
	}
	r.removeAll(dir)
}
