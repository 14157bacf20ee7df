package csi

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/treecopy"
	"lcfs/fs"
	"lcfs/pkg/lcfs"
)

// folder is a directory in the store.
type folder string

const (
	volumes   folder = "volumes"
	snapshots folder = ".clones"
	trash     folder = ".trash"
)

func (f folder) noun() string {
	if f == snapshots {
		return "snapshot"
	}
	return "volume"
}

const (
	dataName      = "data"
	recordName    = "record.json"
	recordVersion = 1
	maxRecord     = 64 << 10 // bytes
	fsType        = "fuse.lcfs"
)

// record describes an entry, and never changes. The present quota is in the entry's project.
type record struct {
	Version      int              `json:"version"`
	Driver       string           `json:"driver"`
	Name         string           `json:"name"`
	Claim        string           `json:"claim,omitempty"` // NAMESPACE/NAME; no label, which masters could read
	Created      time.Time        `json:"created"`
	Rules        fs.ProjectChange `json:"rules"`
	GroupPolicy  GroupPolicy      `json:"group_policy,omitempty"`
	FromVolume   string           `json:"from_volume,omitempty"`
	FromSnapshot string           `json:"from_snapshot,omitempty"`
	Bytes        int64            `json:"bytes,omitempty"` // that were copied from the source
	// Cut is the path of the temporary snapshot. Only the note of a cut has it (cut.go).
	Cut string `json:"cut,omitempty"`
}

// source returns the entry from which this one was copied; id is "" if there is none.
func (r *record) source() (in folder, id string) {
	if r.FromSnapshot != "" {
		return snapshots, r.FromSnapshot
	}
	return volumes, r.FromVolume
}

// entry is a volume or a snapshot.
type entry struct {
	record
	id  string
	top lcfs.Ino // of the project
}

// An id has no dot, so the names of drafts are no ids.
var (
	plainName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_-]{0,99}$`)
	hashedID  = regexp.MustCompile(`^_[0-9a-f]{64}$`)
)

// idForName returns the id for a name. The same name has the same id, so a repeated request finds
// its entry.
func idForName(name string) string {
	if plainName.MatchString(name) {
		return name
	}
	return fmt.Sprintf("_%x", sha256.Sum256([]byte(name)))
}

func validID(id string) bool { return plainName.MatchString(id) || hashedID.MatchString(id) }

// store is the driver's directory. Each request opens it anew, because the mount may have changed.
type store struct{ dir, driver string }

// CheckDir returns an error unless dir lies in an lcfs mount, or could be created in one.
func CheckDir(dir string) error {
	d, _, err := store{dir: dir}.openDirOrParent()
	if err == nil {
		d.Close()
	}
	return err
}

// openDirOrParent opens the store's directory, or its parent if the directory does not exist.
func (s store) openDirOrParent() (d *treecopy.Dir, exists bool, err error) {
	d, err = treecopy.Open(s.dir)
	if exists = !errors.Is(err, unix.ENOENT); !exists {
		d, err = treecopy.Open(filepath.Dir(s.dir))
	}
	notMounted := fmt.Errorf("%s: %w", filepath.Dir(s.dir), daemon.ErrNotMounted)
	if errors.Is(err, unix.ENOENT) {
		return nil, false, fmt.Errorf("%w, or the directory does not exist", notMounted)
	} else if err != nil {
		return nil, false, err
	}
	st, err := stat(d)
	var mounts []*mountinfo.Info
	if err == nil {
		mounts, err = mountinfo.GetMounts(mountinfo.FSTypeFilter(fsType))
	}
	if err == nil && !slices.ContainsFunc(mounts, func(m *mountinfo.Info) bool { return deviceOf(m) == st.Dev }) {
		err = notMounted
	}
	if err != nil {
		d.Close()
		return nil, false, err
	}
	return d, exists, nil
}

func deviceOf(m *mountinfo.Info) uint64 { return unix.Mkdev(uint32(m.Major), uint32(m.Minor)) }

func stat(d *treecopy.Dir) (st unix.Stat_t, err error) {
	return st, pathError("stat", d.Path, unix.Fstat(d.Fd(), &st))
}

func pathError(op, path string, err error) error {
	if err == nil {
		return nil
	}
	return &os.PathError{Op: op, Path: path, Err: err}
}

// openDir opens a directory below the store's. The error is unix.ENOENT only if the mount lacks it.
func (s store) openDir(names ...string) (*treecopy.Dir, error) {
	d, exists, err := s.openDirOrParent()
	if err != nil {
		return nil, err
	}
	defer d.Close()
	if !exists {
		return nil, pathError("open", s.dir, unix.ENOENT)
	}
	return openBelow(d, names...)
}

// openBelow opens a directory below d, or d again, and follows no symbolic link.
func openBelow(d *treecopy.Dir, names ...string) (*treecopy.Dir, error) {
	d, err := d.Dir(".")
	for i := 0; i < len(names) && err == nil; i++ {
		above := d
		d, err = above.Dir(names[i])
		above.Close()
	}
	return d, err
}

// createFolder opens a folder, and creates it and the store's directory if need be. Only their
// owner may enter them, so other users of the mount cannot reach a volume.
func (s store) createFolder(f folder) (*treecopy.Dir, error) {
	d, exists, err := s.openDirOrParent()
	names := []string{string(f)}
	if !exists {
		names = []string{filepath.Base(s.dir), string(f)}
	}
	for i := 0; i < len(names) && err == nil; i++ {
		above := d
		if err = makeDir(above, names[i]); err == nil || errors.Is(err, unix.EEXIST) {
			d, err = above.Dir(names[i])
		}
		above.Close()
	}
	return d, err
}

func makeDir(d *treecopy.Dir, name string) error {
	return pathError("make", filepath.Join(d.Path, name), unix.Mkdirat(d.Fd(), name, 0o700))
}

// foreignError says that a name in a folder is not an entry of this driver. For most requests, the
// entry is then missing.
type foreignError struct{ path, driver string }

func (e foreignError) Error() string {
	return fmt.Sprintf("the driver %s did not make %s, and leaves it alone", e.driver, e.path)
}

func (e foreignError) GRPCStatus() *status.Status { return status.New(codes.NotFound, e.Error()) }

func isForeign(err error) bool { return errors.As(err, &foreignError{}) }
func isMissing(err error) bool { return status.Code(err) == codes.NotFound }

// loadEntry reads an entry. The code is NotFound if the entry is missing or foreign.
func (s store) loadEntry(f folder, id string) (entry, error) { return s.loadWith(s.loadIn, f, id) }

func (s store) loadWith(load func(*treecopy.Dir, folder, string) (entry, error), f folder, id string) (entry, error) {
	d, err := s.openDir(string(f))
	if errors.Is(err, unix.ENOENT) {
		return entry{}, notFound(f, id)
	} else if err != nil {
		return entry{}, err
	}
	defer d.Close()
	return load(d, f, id)
}

func notFound(f folder, id string) error {
	return status.Errorf(codes.NotFound, "there is no %s %.200q", f.noun(), id)
}

// loadIn is loadEntry for an open folder.
func (s store) loadIn(in *treecopy.Dir, f folder, id string) (entry, error) {
	if !validID(id) {
		return entry{}, notFound(f, id)
	}
	e := entry{id: id}
	var top unix.Stat_t
	d, err := in.Dir(id)
	if err == nil {
		defer d.Close()
		if e.record, err = readRecord(d, recordName); err == nil {
			err = pathError("stat", d.Path+"/"+dataName, unix.Fstatat(d.Fd(), dataName, &top, unix.AT_SYMLINK_NOFOLLOW))
		}
		e.top = lcfs.Ino(top.Ino)
	}
	switch gone := errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ESTALE); {
	case gone && unix.Fstatat(in.Fd(), id, &top, unix.AT_SYMLINK_NOFOLLOW) == unix.ENOENT:
		return e, notFound(f, id) // perhaps since a moment ago
	case err != nil && !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.ENOTDIR) && !errors.Is(err, unix.ELOOP):
		return e, err
	case err != nil || e.Driver != s.driver || idForName(e.Name) != id || top.Mode&unix.S_IFMT != unix.S_IFDIR:
		return e, foreignError{filepath.Join(in.Path, id), s.driver}
	case e.Version != recordVersion:
		return e, status.Errorf(codes.FailedPrecondition, "a newer lcfs made the %s %s; upgrade the driver", f.noun(), id)
	}
	return e, nil
}

// readRecord returns an empty record if the file holds none, or belongs to another user.
func readRecord(d *treecopy.Dir, name string) (r record, err error) {
	f, err := d.OpenFile(name, unix.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return r, err
	}
	defer f.Close()
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil || st.Mode&unix.S_IFMT != unix.S_IFREG ||
		int(st.Uid) != os.Geteuid() {
		return r, pathError("stat", f.Name(), err)
	}
	text, err := io.ReadAll(io.LimitReader(f, maxRecord))
	if err != nil || json.Unmarshal(text, &r) != nil {
		return record{}, err
	}
	return r, nil
}

// ReadClaim returns the claim whose volume has its files in dir, as NAMESPACE/NAME. It returns ""
// for any other directory, and if this user cannot read the volume's record.
func ReadClaim(dir string) string {
	above := filepath.Dir(dir)
	if filepath.Base(dir) != dataName || filepath.Base(filepath.Dir(above)) != string(volumes) {
		return ""
	}
	d, err := treecopy.Open(above)
	if err != nil {
		return ""
	}
	defer d.Close()
	r, _ := readRecord(d, recordName)
	return r.Claim
}

func writeRecord(d *treecopy.Dir, r record) error {
	f, err := d.OpenFile(recordName, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL, 0o400)
	if err != nil {
		return err
	}
	return errors.Join(json.NewEncoder(f).Encode(r), f.Sync(), f.Close())
}

// A token of listEntries is this prefix and the last id of a page.
const tokenPrefix = "after:"

// maxPage is the most entries in an answer, which so stays far below the 4 MiB of gRPC.
const maxPage = 10_000

// listEntries returns a page of the entries that want accepts, in the order of their ids, and the
// token for the next page.
func (s store) listEntries(f folder, token string, most int32, want func(entry) bool) (page []entry, next string,
	err error) {
	after := token[min(len(token), len(tokenPrefix)):]
	if most < 0 {
		return nil, "", status.Error(codes.InvalidArgument, "max_entries is negative")
	} else if token != "" && (token != tokenPrefix+after || !validID(after)) {
		return nil, "", status.Error(codes.Aborted, "starting_token is not of this driver; list from the start")
	} else if most == 0 || most > maxPage {
		most = maxPage
	}
	d, err := s.openDir(string(f))
	if errors.Is(err, unix.ENOENT) {
		return nil, "", nil
	} else if err != nil {
		return nil, "", err
	}
	defer d.Close()
	ids, err := d.Names()
	if err != nil {
		return nil, "", err
	}
	for i, name := range ids {
		if id, ok := parseNoteName(name); ok {
			ids[i] = id
		}
	}
	slices.Sort(ids)
	for _, id := range slices.DeleteFunc(slices.Compact(ids), func(id string) bool { return id <= after }) {
		switch e, err := s.loadListed(d, f, id); {
		case isMissing(err), err == nil && !want(e):
		case err != nil:
			return nil, "", err
		case len(page) == int(most):
			return page, tokenPrefix + page[most-1].id, nil
		default:
			page = append(page, e)
		}
	}
	return page, "", nil
}

// moveToTrash moves an entry into the trash, and returns when that is durable. A missing entry is
// no error.
func (s store) moveToTrash(f folder, id string) (found bool, err error) {
	d, err := s.openDir(string(f))
	if errors.Is(err, unix.ENOENT) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	defer d.Close()
	switch _, err := s.loadIn(d, f, id); {
	case isForeign(err):
		return false, status.Error(codes.FailedPrecondition, err.Error())
	case isMissing(err):
		return false, d.Sync() // an earlier driver may have died before its sync
	case err != nil:
		return false, err
	}
	bin, err := s.createFolder(trash)
	if err != nil {
		return false, err
	}
	defer bin.Close()
	if err := unix.Renameat(d.Fd(), id, bin.Fd(), id+"."+rand.Text()); err != nil && err != unix.ENOENT {
		return false, pathError("delete", filepath.Join(d.Path, id), err)
	}
	return true, d.Sync()
}

// trashedName matches the names that moveToTrash gives.
var trashedName = regexp.MustCompile(`^[A-Za-z0-9_-]+\.[A-Z2-7]{26,}$`)
