package sim

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lcfs/fs"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/test/harness"
)

const farRoundTrip = 40 * time.Millisecond

// rival is a mount that has the file a/file open, so that only a series of changes gets another
// mount the write lease on a.
type rival struct {
	*mount
	a, b           lcfs.Ino
	file, appender fs.File
	serial         int
}

// withRivals runs a test with a near mount and a far one.
func withRivals(t *testing.T, test func(s *simulation, near, far *rival)) {
	disk := newDisk(t)
	harness.RunInVirtualTime(t, func(t *testing.T) {
		s := newSimulation(newCluster(t, disk, 1, 1, 1, 1), 1, 0)
		near, far := newRival(s, "10.0.3.1", 2*time.Millisecond), newRival(s, "10.0.3.2", farRoundTrip)
		test(s, near, far)
		for _, m := range s.mounts {
			if m.canFlush() {
				must(t, m.volume.Close(bg))
			}
		}
		s.stop()
	})
}

func newRival(s *simulation, ip string, roundTrip time.Duration) *rival {
	s.net.Delay(ip, roundTrip/2)
	m, err := s.mountAt(ip)
	must(s.T, err)
	r := &rival{mount: m}
	for name, ino := range map[string]*lcfs.Ino{"a": &r.a, "b": &r.b} {
		if *ino, _, err = m.resolvePath(name); err != nil {
			*ino, err = m.createInode(name, meta.TypeDir|0o755)
		}
		must(s.T, err)
	}
	for appends, open := range map[bool]*fs.File{false: &r.file, true: &r.appender} {
		f, err := m.open("a/file", true, appends)
		must(s.T, err)
		*open = f.(*file).open
	}
	return r
}

func (r *rival) newName() string {
	r.serial++
	return fmt.Sprint(r.ip, "-", r.serial)
}

func (r *rival) createNamed(dir lcfs.Ino, name string) error {
	_, err := r.files.Create(r.ctx, dir, name, meta.TypeFile|0o644, 0, fs.Caller{})
	return err
}

func (r *rival) create() error { return r.createNamed(r.a, r.newName()) }

func (r *rival) createAndMove(from, to lcfs.Ino) error {
	name := r.newName()
	return errors.Join(r.createNamed(from, name), r.files.Rename(r.ctx, from, name, to, name, 0))
}

func (r *rival) append() error { return r.files.Write(r.ctx, r.appender, 0, []byte("line\n")) }

// overwrite changes two windows of the file.
func (r *rival) overwrite() error {
	return errors.Join(r.files.Write(r.ctx, r.file, 2*lcfs.WindowSize-1, []byte("ab")),
		r.files.FsyncFile(r.ctx, r.file))
}

// read reads the bytes of overwrite.
func (r *rival) read() error {
	_, err := r.files.Read(r.ctx, r.appender, 2*lcfs.WindowSize-1, make([]byte, 2))
	return err
}

func (r *rival) setXattr() error {
	return r.files.SetXattr(r.ctx, r.file.Ino, "user.by", []byte(r.newName()), 0)
}

// keepBusy repeats work until stop is called, or for 100 far round trips. stop returns the time
// that the slowest call took.
func (r *rival) keepBusy(s *simulation, work func(*rival) error) (stop func() time.Duration) {
	ctx, cancel := context.WithTimeout(bg, 100*farRoundTrip)
	var busy sync.WaitGroup
	var slowest time.Duration
	must(s.T, work(r))
	busy.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(farRoundTrip / 8) {
			began := time.Now()
			if err := work(r); err != nil {
				s.Errorf("%s: %v", r.ip, err)
			}
			slowest = max(slowest, time.Since(began))
		}
	})
	return func() time.Duration {
		cancel()
		busy.Wait()
		return slowest
	}
}

// disputeDir has one mount take a directory from another one.
func disputeDir(s *simulation, dir lcfs.Ino, reader, writer *rival) {
	_, _, err := reader.files.List(bg, dir)
	must(s.T, errors.Join(err, writer.createNamed(dir, writer.newName())))
}

// TestTurns has a far mount use inodes that a near mount changes without a break.
func TestTurns(t *testing.T) {
	withRivals(t, func(s *simulation, near, far *rival) {
		for _, c := range []struct {
			name      string
			near, far func(*rival) error
		}{
			{"create", (*rival).create, (*rival).create},
			{"rename", func(r *rival) error { return r.createAndMove(r.b, r.a) },
				func(r *rival) error { return r.createAndMove(r.a, r.b) }},
			{"append", (*rival).append, (*rival).append},
			{"link", (*rival).append, func(r *rival) error {
				_, err := r.files.Link(r.ctx, r.file.Ino, r.b, r.newName())
				return err
			}},
			{"truncate", (*rival).append, func(r *rival) error {
				_, err := r.files.SetAttr(r.ctx, r.file.Ino, fs.Change{Size: new(int64)})
				return err
			}},
			{"setxattr", (*rival).setXattr, (*rival).setXattr},
			{"fsync", (*rival).overwrite, (*rival).overwrite},
			{"read", (*rival).overwrite, (*rival).read},
		} {
			stop := near.keepBusy(s, c.near)
			began := time.Now()
			must(s.T, c.far(far))
			took := time.Since(began)
			waited := stop()
			s.Logf("%s takes %d round trips, and the near mount waits for %d", c.name, took/farRoundTrip,
				waited/farRoundTrip)
			if max(took, waited) > 50*farRoundTrip { // a lost packet costs 5
				s.Errorf("%s starves", c.name)
			}
		}
	})
}

// TestTurnIsReleased has a far mount read in a turn, which no commit ends.
func TestTurnIsReleased(t *testing.T) {
	withRivals(t, func(s *simulation, near, far *rival) {
		disputeDir(s, far.a, far, near)
		for range 20 { // lost packets spoil some tries
			stop := near.keepBusy(s, (*rival).overwrite)
			must(s.T, far.read())
			if waited := stop(); waited > farRoundTrip && waited < 5*farRoundTrip {
				return
			}
		}
		s.Error("the writer waits until the turn runs out")
	})
}

// TestDeathInTurn has a far mount lose its power during its turn, which has come with a lease. The
// near mount waits for the end of the session, and no longer.
func TestDeathInTurn(t *testing.T) {
	withRivals(t, func(s *simulation, near, far *rival) {
		var working sync.WaitGroup
		defer working.Wait()
		disputeDir(s, far.a, far, near)
		working.Go(func() {
			for far.setXattr() == nil {
			}
		})
		for range 1000 {
			time.Sleep(time.Millisecond)
			began := time.Now()
			blocked := time.AfterFunc(farRoundTrip/2, func() { far.kill(true) })
			must(s.T, near.setXattr())
			if !blocked.Stop() {
				s.Logf("the near mount waits for %v", time.Since(began))
				if time.Since(began) > 11*time.Second {
					s.Error("the turn does not end")
				}
				return
			}
		}
		far.kill(true)
		s.Error("the far mount gets no turn")
	})
}

// TestNewLeaderInTurn kills the master while a near mount waits for the turn of a far one.
func TestNewLeaderInTurn(t *testing.T) {
	withRivals(t, func(s *simulation, near, far *rival) {
		disputeDir(s, far.a, far, near)
		var lines atomic.Int64
		appendLine := func(r *rival) error {
			lines.Add(1)
			return r.append()
		}
		stop := far.keepBusy(s, appendLine)
		for tries, killed := 0, false; !killed; tries++ {
			if tries == 1000 {
				s.Error("the far mount gets no turn")
				break
			}
			time.Sleep(time.Millisecond)
			blocked := time.AfterFunc(farRoundTrip, func() {
				s.masters[0].kill(false, 0)
				s.masters[0].start()
			})
			must(s.T, appendLine(near))
			killed = !blocked.Stop()
		}
		stop()
		must(s.T, errors.Join(appendLine(far), appendLine(near)))
		if a, err := far.files.GetAttr(bg, far.file.Ino); a.Size != lines.Load()*int64(len("line\n")) {
			s.Errorf("%d appends give %d bytes, %v", lines.Load(), a.Size, err)
		}
	})
}

// TestFarSeries has two far mounts create files in one directory. Without leases, a file costs
// three round trips or more.
func TestFarSeries(t *testing.T) {
	withRivals(t, func(s *simulation, _, far *rival) {
		const files = 100
		rivals := []*rival{far, newRival(s, "10.0.3.3", farRoundTrip)}
		disputeDir(s, far.b, rivals[0], rivals[1])
		began := time.Now()
		var working sync.WaitGroup
		for _, r := range rivals {
			working.Go(func() {
				for range files {
					time.Sleep(time.Millisecond)
					_, f, err := r.files.CreateFile(bg, r.b, r.newName(), meta.TypeFile|0o644, fs.Caller{}, false)
					if err = errors.Join(err, r.files.Write(bg, f, 0, []byte("x")), r.files.FlushFile(bg, f)); err != nil {
						s.Error(err)
					}
					r.files.Release(f.Ino)
				}
			})
		}
		working.Wait()
		rounds := int(time.Since(began) / farRoundTrip)
		if s.Logf("%d round trips", rounds); rounds > 2*files {
			s.Error("the mounts get no leases")
		}
	})
}
