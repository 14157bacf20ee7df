package disks

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/fs"
	"lcfs/internal/status"
	"lcfs/test/cluster"
	"lcfs/test/harness/lossfs"
	"lcfs/test/heal"
)

func TestMain(m *testing.M) {
	lossfs.Main()
	os.Exit(m.Run())
}

const driveSize = 1 << 30 // mostly for what open chunks reserve

// A drive is a disk. Its content is always at Dir, also while no bay has it.
type drive struct {
	*lossfs.Disk
	name   string
	room   string // the tmpfs below
	isFull bool
	isUsed bool // its server has started with it
}

// A bay is a mount point in the settings of a server.
type bay struct {
	dir    string
	folder string // the server's directory below dir, or ""
	drive  *drive // nil: the directory is bare
}

func (b *bay) path() string { return filepath.Join(b.dir, b.folder) }

// A server is a chunkserver with its hardware.
type server struct {
	name   string
	bays   []*bay   // in the order of its settings
	drives []*drive // all that it may ever get
	fast   []string // the paths of the fast bays
}

func (s *server) listPaths() (paths []string) {
	for _, b := range s.bays {
		paths = append(paths, b.path())
	}
	return paths
}

func (s *server) listAttached() (drives []*drive) {
	for _, b := range s.bays {
		if b.drive != nil {
			drives = append(drives, b.drive)
		}
	}
	return drives
}

// rig is a cluster with one master, whose chunkservers begin with two drives each.
type rig struct {
	*heal.CheckedCluster
	servers []*server
	rack    string // has the bays
	up      func() error
}

// newRig starts a cluster. Each chunkserver gets so many drives, of which the further ones are
// spares.
func newRig(t *testing.T, config cluster.Config, drives int) *rig {
	r := &rig{rack: t.TempDir()}
	config.Masters, config.Disks = 1, map[string][]string{}
	for i := range config.Chunkservers {
		s := &server{name: heal.Server(i)}
		for n := range drives {
			s.drives = append(s.drives, newDrive(t, fmt.Sprintf("drive %d%c", i+1, 'a'+n)))
		}
		for _, d := range s.drives[:2] {
			r.addBay(t, s).plug(t, d)
			d.isUsed = true
		}
		r.servers, config.Disks[s.name] = append(r.servers, s), s.listPaths()
	}
	t.Cleanup(func() {
		for _, s := range r.servers {
			for _, b := range s.bays {
				b.unplug(t)
			}
		}
	})
	if config.Programs == nil { // an old release lacks the setting
		config.Set = append(config.Set, "disk-wait=0s")
	}
	r.CheckedCluster = heal.NewCheckedCluster(t, config)
	r.up = r.UpLater(t)
	r.MustRun(t, "set", "erase-after=1s", "backup-every=0")
	r.MustRun(t, "snapshot", "schedule", "off")
	return r
}

func newDrive(t *testing.T, name string) *drive {
	d, usual := &drive{name: name, room: t.TempDir()}, os.TempDir()
	heal.SmallDisk(t, d.room, fmt.Sprint(driveSize))
	t.Setenv("TMPDIR", d.room)
	d.Disk = lossfs.Mount(t)
	t.Setenv("TMPDIR", usual)
	return d
}

func (r *rig) addBay(t *testing.T, s *server) *bay {
	b := &bay{dir: filepath.Join(r.rack, fmt.Sprint(s.name, "-bay-", len(s.bays)+1))}
	if err := os.Mkdir(b.dir, 0o755); err != nil {
		t.Fatal(err)
	}
	s.bays = append(s.bays, b)
	return b
}

// plug mounts a drive at a bay, in place of its present one. nil leaves the bay bare.
func (b *bay) plug(t *testing.T, d *drive) {
	t.Helper()
	if b.unplug(t); d == nil {
		return
	}
	if err := unix.Mount(d.Dir, b.dir, "", unix.MS_BIND, ""); err != nil {
		t.Fatal(err)
	}
	b.drive = d
}

// unplug unmounts a bay's drive, even while a server uses it. It returns the drive, or nil.
func (b *bay) unplug(t *testing.T) (d *drive) {
	t.Helper()
	if d, b.drive = b.drive, nil; d == nil {
		return nil
	}
	if err := unix.Unmount(b.dir, unix.MNT_DETACH); err != nil {
		t.Fatal(err)
	}
	return d
}

// setFull takes all free room from a drive, or gives it back.
func (r *rig) setFull(d *drive, isFull bool) {
	r.Helper()
	d.isFull = isFull
	cluster.Wait(r, "a new size of "+d.name, func() error { // it fails if the drive has just got more bytes
		var st unix.Statfs_t
		err, size := unix.Statfs(d.room, &st), int64(driveSize)
		if isFull {
			size = max(1, int64(st.Blocks-st.Bfree)) * int64(st.Bsize)
		}
		return errors.Join(err, unix.Mount("", d.room, "", unix.MS_REMOUNT, fmt.Sprint("size=", size)))
	})
}

// start starts all processes that do not run, and the chunkservers with their present bays.
func (r *rig) start() {
	r.Helper()
	for _, s := range r.servers {
		r.Must(r.SetDisks(s.name, s.listPaths(), s.fast...))
	}
	r.Must(r.up())
	for _, s := range r.servers {
		for _, d := range s.listAttached() {
			d.isUsed = true
		}
	}
}

// restart stops a server, lets the operator change something, and starts the server. It returns
// when the status shows the server's bays as they are.
func (r *rig) restart(s *server, change func()) {
	r.Helper()
	r.End(s.name)
	change()
	r.start()
	r.checkBays(s)
}

// checkBays waits until the status names the bare bays of a server as failed disks, and no others.
// The bare directories must be empty.
func (r *rig) checkBays(s *server) {
	r.Helper()
	var bare []string
	for _, b := range s.bays {
		if b.drive == nil {
			bare = append(bare, b.path())
		}
	}
	r.awaitServer(s, fmt.Sprint("the failed disks ", bare), func(c status.Chunkserver) bool {
		var failed []string
		for _, d := range c.Sick {
			if d.Failed {
				failed = append(failed, d.Dir)
			}
		}
		return c.State == status.Alive && c.Capacity > 0 && slices.Equal(failed, bare)
	})
	for _, b := range s.bays {
		if found := glob(b.dir, "*"); b.drive == nil && len(found) > 0 {
			r.Fatalf("a bare mount point has %v", found)
		}
	}
}

// awaitServer waits until good accepts the status of a server, and returns that.
func (r *rig) awaitServer(s *server, what string, good func(status.Chunkserver) bool) (found status.Chunkserver) {
	r.Helper()
	r.AwaitStatus(what+" of "+s.name, func(all *status.Cluster) bool {
		return slices.ContainsFunc(all.Chunkservers, func(c status.Chunkserver) bool {
			found = c
			return string(c.ID) == s.name && good(c)
		})
	})
	return found
}

// listChunks returns the chunks of a file, as the first mount has them.
func (r *rig) listChunks(name string) ([]fs.ChunkInfo, error) {
	var info fs.Info
	out, err := r.Command("info", "--json", filepath.Join(r.Mounts[0], name)).Output()
	if err == nil {
		err = json.Unmarshal(out, &info)
	}
	if err != nil {
		return nil, fmt.Errorf("lcfs info %s: %w", name, err)
	}
	return info.Chunks, nil
}

// listReplicas returns the data files of the replicas in a server's directory.
func listReplicas(dir string) []string { return glob(dir, "chunks/*/*.chunk") }

// chunkOf returns the id of the chunk to which a file on a drive belongs.
func chunkOf(path string) string {
	id, _, _ := strings.Cut(strings.TrimSuffix(filepath.Base(path), filepath.Ext(path)), "-")
	return id
}

func glob(dir, pattern string) []string {
	found, _ := filepath.Glob(filepath.Join(dir, pattern)) // the patterns are valid
	return found
}
