package offsite

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	volume "lcfs/fs"
	"lcfs/test/harness"
)

// listFiles returns the regular files below a directory.
func (l laptop) listFiles(dir string) (names []string) {
	l.must(fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			names = append(names, name)
		}
		return err
	}))
	return names
}

const unreadable = "an error"

// readTree returns the attributes and the content of all names, also of those in the snapshot.
func (l laptop) readTree() (attributes, contents map[string]string) {
	attributes, contents = map[string]string{}, map[string]string{}
	for _, top := range []string{".", ".snapshots/before"} {
		l.must(fs.WalkDir(os.DirFS(l.mnt), top, func(name string, e fs.DirEntry, err error) error {
			if errors.Is(err, fs.ErrPermission) { // a project without snapshots
				return nil
			}
			l.must(err)
			info, err := e.Info()
			l.must(err)
			target, _ := os.Readlink(filepath.Join(l.mnt, name)) // most names are no links
			attributes[name] = fmt.Sprint(info.Mode(), info.Size(), info.ModTime().UnixNano(), target)
			if e.Type().IsRegular() {
				b, err := os.ReadFile(filepath.Join(l.mnt, name))
				if contents[name] = string(b); err != nil {
					contents[name] = unreadable
				}
			}
			return nil
		}))
	}
	return attributes, contents
}

// knownCopy is what a restore of one copy has to give.
type knownCopy struct{ attributes, contents map[string]string }

// smallDestination has two copies of a volume with a snapshot and three chunks.
type smallDestination struct {
	dir, key      string
	first, newest knownCopy
	filesOfFirst  []string
	objectOf      map[string]string // by a file's base name: the object with its bytes
}

func newSmallDestination(t *testing.T) *smallDestination {
	l := newLaptop(t)
	d := &smallDestination{dir: l.dir + "/usb", objectOf: map[string]string{}}
	l.lcfs(0, "mount", l.mnt)
	l.lcfs(0, "snapshot", "schedule", "off")
	writeChunk := func(names ...string) {
		for _, name := range names {
			content := make([]byte, 150_000)
			_, _ = rand.NewChaCha8([32]byte{byte(len(d.objectOf))}).Read(content) // never fails
			l.must(os.WriteFile(filepath.Join(l.mnt, name), content, 0o640))
			d.objectOf[path.Base(name)] = ""
		}
		l.lcfs(0, "verify", l.mnt) // closes the chunk
		for _, name := range names {
			var info volume.Info
			l.must(json.Unmarshal([]byte(l.lcfs(0, "info", "--json", filepath.Join(l.mnt, name))), &info))
			if len(info.Chunks) != 1 {
				t.Fatalf("%s has the chunks %+v", name, info.Chunks)
			}
			d.objectOf[path.Base(name)] = path.Join("objects", info.Chunks[0].Root[:2], info.Chunks[0].Root)
		}
	}
	makeCopy := func(c *knownCopy) {
		l.lcfs(0, "sync", l.mnt)
		l.lcfs(0, "offsite", "run", d.dir)
		c.attributes, c.contents = l.readTree()
	}
	l.must(os.MkdirAll(l.mnt+"/dir/empty", 0o750))
	l.must(os.Symlink("dir/b", l.mnt+"/link"))
	writeChunk("a", "dir/b")
	writeChunk("deleted")
	l.lcfs(0, "snapshot", "create", "before")
	makeCopy(&d.first)
	d.filesOfFirst = l.listFiles(d.dir)
	l.must(os.Remove(l.mnt + "/deleted"))
	writeChunk("new")
	makeCopy(&d.newest)
	l.lcfs(0, "umount", l.mnt)
	l.lcfs(0, "offsite", "check", "--all", d.dir)
	d.key = l.keyFile()
	return d
}

// kindOf names the kind of a destination's file.
func (d *smallDestination) kindOf(name string) string {
	if slices.Contains(slices.Collect(maps.Values(d.objectOf)), name) {
		return "chunk"
	}
	if strings.Contains(name, "objects/") {
		name = path.Dir(name)
	}
	if strings.Contains(name, "objects/") || strings.Contains(name, "copies/") {
		return path.Dir(name)
	}
	return name
}

// wantFiles compares the mount with a copy. Only the files in the damaged object may give errors.
func (d *smallDestination) wantFiles(l laptop, want knownCopy, damaged string) {
	l.Helper()
	attributes, contents := l.readTree()
	if !maps.Equal(attributes, want.attributes) {
		l.Errorf("the names are %v, want %v", attributes, want.attributes)
	}
	for name, content := range want.contents {
		if got := contents[name]; got != content && (got != unreadable || d.objectOf[path.Base(name)] != damaged) {
			l.Errorf("%s gives %.20q", name, got)
		}
	}
}

// wantSurvival checks a destination with one damaged file, and then restores the copy that needs
// this file.
func (d *smallDestination) wantSurvival(l laptop, dest, damaged string, alsoMount bool) {
	if said := l.lcfs(4, "offsite", "check", "--all", dest); !strings.Contains(said, path.Base(damaged)) {
		l.Errorf("the check does not name the file:\n%s", said)
	}
	want, choice, fetchStatus := d.newest, []string{dest, "--key", d.key}, 0
	if d.kindOf(damaged) == "chunk" {
		fetchStatus = 4
	} else if slices.Contains(d.filesOfFirst, damaged) && d.kindOf(damaged) != damaged {
		want, choice = d.first, append(choice, "--from", "1")
	}
	if alsoMount {
		l.lcfs(0, append([]string{"mount", l.mnt, "--offsite"}, choice...)...)
		d.wantFiles(l, want, damaged)
		l.lcfs(0, "umount", l.mnt)
	}
	l.lcfs(0, append([]string{"restore"}, choice...)...)
	l.lcfs(0, "mount", l.mnt)
	l.lcfs(fetchStatus, "offsite", "fetch", dest)
	if fetchStatus != 0 { // the next leader must keep the files and the snapshot, too
		l.lcfs(0, "umount", l.mnt)
		l.lcfs(0, "mount", l.mnt)
	}
	d.wantFiles(l, want, damaged)
	l.lcfs(0, "umount", l.mnt)
}

// harmFile deletes a file, cuts it, or flips one of its bits. at lies between 0 and 1.
func (l laptop) harmFile(file, harm string, at float64) {
	b, err := os.ReadFile(file)
	l.must(err)
	off := int(at * float64(len(b)))
	switch harm {
	case "delete":
		l.must(os.Remove(file))
	case "cut":
		l.must(os.Truncate(file, int64(off)))
	case "flip":
		info, err := os.Stat(file)
		l.must(err)
		b[off] ^= 1
		l.must(os.WriteFile(file, b, 0o600))
		l.must(os.Chtimes(file, info.ModTime(), info.ModTime())) // rot leaves the time alone
	}
}

// TestEachFileDamaged deletes, cuts and flips each file of a destination in turn. For each kind
// of file, it also mounts the copy once.
func TestEachFileDamaged(t *testing.T) {
	t.Parallel()
	d, random := newSmallDestination(t), rand.New(rand.NewPCG(harness.Seed(t), 0))
	seen := map[string]bool{}
	for _, name := range (laptop{T: t}).listFiles(d.dir) {
		harms, kind := []string{"delete", "cut", "flip"}, d.kindOf(name)
		random.Shuffle(len(harms), func(i, j int) { harms[i], harms[j] = harms[j], harms[i] })
		for _, harm := range harms {
			at, first := 0.9*random.Float64(), !seen[kind]
			seen[kind] = true
			t.Run(fmt.Sprintf("%s %.24s at %.2f", harm, name, at), func(t *testing.T) {
				l := newLaptop(t)
				dest := l.dir + "/usb"
				harness.Output(t, exec.Command("cp", "-a", d.dir, dest))
				l.harmFile(filepath.Join(dest, name), harm, at)
				d.wantSurvival(l, dest, name, first)
			})
		}
	}
	want := []string{"chunk", "copies", "lcfs-ledger", "lcfs-offsite", "objects", "spare/copies", "spare/lcfs-ledger",
		"spare/objects"}
	if kinds := slices.Sorted(maps.Keys(seen)); !slices.Equal(kinds, want) {
		t.Errorf("the kinds of files are %q, want %q", kinds, want)
	}
}

// TestOldCopiesGetSpares: after one run, the copies of 0.4 survive the loss of all their files with
// metadata.
func TestOldCopiesGetSpares(t *testing.T) {
	t.Parallel()
	const stored = "testdata/stored-7ae0fbbb"
	l := newLaptop(t)
	dest, key := l.dir+"/usb", "--key="+stored+"/recovery.txt"
	harness.Output(t, exec.Command("cp", "-r", stored+"/destination", dest))
	l.lcfs(0, "restore", dest, key)
	l.lcfs(0, "mount", l.mnt)
	l.lcfs(0, "offsite", "fetch", dest)
	attributes, contents := l.readTree()
	l.lcfs(0, "offsite", "run", "--take-over", dest)
	l.lcfs(0, "umount", l.mnt)
	l.lcfs(0, "offsite", "check", "--all", dest)

	lost := 0
	for _, name := range l.listFiles(stored + "/destination") {
		if spare, err := os.ReadFile(filepath.Join(dest, "spare", name)); err == nil {
			if b, _ := os.ReadFile(filepath.Join(dest, name)); !bytes.Equal(b, spare) {
				t.Errorf("%s differs from its spare", name)
			}
			l.harmFile(filepath.Join(dest, name), "flip", 0.5)
			lost++
		}
	}
	if lost != 4 {
		t.Errorf("%d files have spares, want those of two copies and two segments", lost)
	}
	l.lcfs(4, "offsite", "check", "--all", dest)
	for _, from := range []string{"1", "2"} {
		l.lcfs(0, "mount", l.mnt, "--offsite", dest, "--key", l.keyFile(), "--from", from)
		new(smallDestination).wantFiles(l, knownCopy{attributes, contents}, "none")
		l.lcfs(0, "umount", l.mnt)
	}
}
