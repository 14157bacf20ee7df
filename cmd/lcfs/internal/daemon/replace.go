package daemon

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/holder"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/version"
)

// persistLimit is how long a worker flushes before it leaves its mounts to another binary. The
// successor finds the rest in the shared memory, but then needs longer to start.
const persistLimit = 2 * time.Second

// Binary names the program that is to replace a worker.
type Binary struct {
	Path   []byte `json:"path"` // no string: JSON would change a name that is not UTF-8
	Device uint64 `json:"device"`
	Inode  uint64 `json:"inode"`
}

// Replacement describes a change of the worker's binary. It is the answer to "replace", and the
// note that the old worker leaves to its successor.
type Replacement struct {
	ID   string `json:"id"`   // of the request
	From string `json:"from"` // From and To are versions
	To   string `json:"to"`
}

// ErrInside means that the binary lies in a mount that it would have to serve.
var ErrInside = errors.New("this program lies inside the mount, so nothing could load it during the pause")

// Replace makes this program the worker in place of the process, and returns when it serves. After
// an error, the process's own binary serves. Errors include ErrInside.
func (c *Client) Replace(ctx context.Context) (r Replacement, err error) {
	path, err := os.Executable()
	var st unix.Stat_t
	if err == nil {
		err = unix.Stat("/proc/self/exe", &st)
	}
	if err != nil {
		return r, fmt.Errorf("find this program: %w", err)
	}
	if slices.Contains(c.Devices, deviceName(st.Dev)) {
		return r, ErrInside
	}
	q := Request{ID: rand.Text(), Binary: &Binary{Path: []byte(path), Device: st.Dev, Inode: st.Ino}}
	err = c.call(ctx, "replace", q, &r)
	return r, err
}

func deviceName(dev uint64) string { return fmt.Sprintf("%d:%d", unix.Major(dev), unix.Minor(dev)) }

// replacementOf returns the replacement that has led to a takeover, or zero.
func replacementOf(t *holder.Takeover) (r Replacement) {
	if t != nil {
		_ = json.Unmarshal(t.Request, &r) // empty after a crash
	}
	return r
}

// replace leaves all mounts to another binary, and then exits. The command repeats its request to
// the successor, which answers with the outcome.
func (s *Server) replace(ctx context.Context, q Request) (Replacement, error) {
	const op = "replace"
	if q.Binary == nil || q.ID == "" {
		return Replacement{}, lcfs.Errorf(op, lcfs.Invalid, "the request names no program")
	}
	if t := s.cfg.Holder.Greeting.Takeover; replacementOf(t).ID == q.ID {
		if t.Rejection != "" {
			return Replacement{}, lcfs.Errorf(op, lcfs.IO, "the new worker has failed: %s", t.Rejection)
		}
		return replacementOf(t), nil
	}
	s.attaching.Lock()
	defer s.attaching.Unlock()
	binary, err := s.openBinary(q.Binary)
	if err != nil {
		return Replacement{}, lcfs.E(op, lcfs.Invalid, err)
	}
	defer binary.Close()
	r := Replacement{ID: q.ID, From: s.cfg.Version}
	if r.To, err = s.cfg.Probe(ctx, binary); err != nil {
		return r, lcfs.Errorf(op, lcfs.IO, "the new worker has failed: %w", err)
	}
	namesNoRelease := version.Parse(r.To).Release == "" // as up to 0.3
	if namesNoRelease || version.IsOlder(r.To, version.LastRelease) {
		return r, lcfs.Errorf(op, lcfs.VersionMismatch, "a mount can go back only to lcfs %s", version.LastRelease)
	}
	s.flushMounts(ctx)
	if err := s.Resumable(); err != nil {
		return r, lcfs.E(op, lcfs.Unsupported, err)
	}
	if ctx.Err() != nil || s.told.Err() != nil || s.state().Ending {
		return r, lcfs.Errorf(op, lcfs.Busy, "the process is ending")
	}
	note, err := json.Marshal(r)
	if err == nil {
		err = s.cfg.Holder.Process().KeepNote(mastersNote, s.Masters())
	}
	if err == nil {
		err = s.cfg.Holder.Replace(binary, note)
	}
	if err != nil {
		return r, lcfs.E(op, lcfs.Unavailable, err)
	}
	s.log.Info("leaving the mounts to another binary", "from", r.From, "to", r.To, "path", string(q.Binary.Path))
	// The embedded cluster needs no stop: it has synced all that it has confirmed, as for a crash.
	os.Exit(0)
	return r, nil
}

// Resumable returns an error if one of the mounts would end with this process.
func (s *Server) Resumable() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range s.mounts {
		if err := m.volume.Resumable(); err != nil {
			return err
		}
	}
	return nil
}

// Unserved lists this user's mount points that belong to none of these processes.
func Unserved(processes []*Client) (points []string) {
	owners := Points()
	for _, at := range listPlaces("fuse.lcfs") {
		if owners[at.point] == os.Geteuid() && !slices.ContainsFunc(processes, func(c *Client) bool {
			return c.servesPlace(at) || slices.Contains(c.Devices, at.device)
		}) {
			points = append(points, at.point)
		}
	}
	return points
}

// openBinary opens the very file that the command runs. With O_PATH, the descriptor causes no
// request to the file's filesystem when it is closed.
func (s *Server) openBinary(b *Binary) (*os.File, error) {
	if slices.Contains(s.state().Devices, deviceName(b.Device)) {
		return nil, ErrInside
	}
	f, err := os.OpenFile(string(b.Path), unix.O_PATH, 0)
	if err != nil {
		return nil, err
	}
	var st unix.Stat_t
	if unix.Fstat(int(f.Fd()), &st) != nil || st.Dev != b.Device || st.Ino != b.Inode {
		f.Close()
		return nil, fmt.Errorf("the process behind the mount sees another file at %s than this command", b.Path)
	}
	return f, nil
}

// flushMounts flushes all mounts, for at most persistLimit. They go on serving meanwhile.
func (s *Server) flushMounts(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, persistLimit)
	defer cancel()
	var all sync.WaitGroup
	s.mu.Lock()
	for _, m := range s.mounts {
		all.Go(func() { _ = m.volume.Persist(ctx) }) // the successor goes on with what is left
	}
	s.mu.Unlock()
	go func() {
		all.Wait()
		cancel()
	}()
	<-ctx.Done()
}
