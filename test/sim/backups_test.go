package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"testing"
	"time"

	"lcfs/master"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// TestSimBackups restores the backups of LCFS_TEST_SEEDS clusters in a wrong order. No file is ever
// removed, so each chunk still lies on a disk, and each backup must give all its files.
func TestSimBackups(t *testing.T) {
	first, count := harness.Seed(t), harness.EnvNumber(t, "LCFS_TEST_SEEDS", 1)
	for seed := first; seed < first+count; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Logf("again with: LCFS_TEST_SEEDS=1 scripts/test --seed %d -run=TestSimBackups ./test/sim", seed)
			disk := newDisk(t)
			harness.RunInVirtualTime(t, func(t *testing.T) {
				defer time.AfterFunc(longest, func() { panic("it does not come to an end") }).Stop()
				s := &week{simulation: newSimulation(newCluster(t, disk, seed, 1, 4, 2), seed, 0),
					files: map[string][]byte{}, staysOpen: seed%2 == 1, isCoded: seed%4 >= 2}
				s.workAndBackUp(3)
				s.restoreInWrongOrder()
				s.stop()
			})
		})
	}
}

// week is a cluster with one master, and a backup from each day.
type week struct {
	*simulation
	staysOpen bool // the backups have an open chunk, which grows from day to day
	isCoded   bool
	files     map[string][]byte // that the present master knows
	backups   []dailyBackup
}

type dailyBackup struct {
	content []byte
	files   map[string][]byte
}

func (s *week) workAndBackUp(days int) {
	if s.isCoded {
		s.eventually("set", func() error { return (&coding{simulation: s.simulation}).changeSetting("coding-after", "2s") })
		s.eventually("set", (&coding{simulation: s.simulation, on: true}).applyCodingSetting)
	}
	m := s.mountAnew()
	for range days {
		s.writeFiles(m)
		if !s.staysOpen {
			must(s.T, m.volume.Close(bg))
			m = s.mountAnew()
		}
		time.Sleep(s.randomDuration(20 * time.Second))
		s.backUp()
	}
	must(s.T, m.volume.Close(bg))
	time.Sleep(s.randomDuration(30 * time.Second))
}

func (s *week) mountAnew() *mount {
	m, err := s.mountAt("10.0.3.1")
	must(s.T, err)
	return m
}

// writeFiles writes a file that is large enough for shards, and one that fits into the redo.
func (s *week) writeFiles(m *mount) {
	for _, size := range []int{codingLeast + s.rnd.IntN(1000), 1 + s.rnd.IntN(8<<10)} {
		name, content := fmt.Sprint("file", s.rnd.Uint64()), make([]byte, size)
		_, _ = rand.NewChaCha8([32]byte([]byte(fmt.Sprintf("%32s", name)))).Read(content) // never fails
		f, err := m.Open(name, true)
		must(s.T, err)
		_, err = f.WriteAt(content, 0)
		must(s.T, errors.Join(err, f.Sync(), f.Close(), m.volume.Sync(bg)))
		s.files[name] = content
	}
}

func (s *week) backUp() {
	var content []byte
	must(s.T, s.callAdmin(func(ctx context.Context, a wire.AdminClient) error {
		stream, err := a.Backup(ctx, &wire.BackupRequest{})
		for part := new(wire.BackupPart); err == nil; part, err = stream.Recv() {
			content = append(content, part.Data...)
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		return err
	}))
	s.addToTrace("backup %d", len(s.backups))
	s.backups = append(s.backups, dailyBackup{content, maps.Clone(s.files)})
}

// restoreInWrongOrder begins with the oldest backup, and ends with the newest. The operator may see
// a mistake at once, or only after some work.
func (s *week) restoreInWrongOrder() {
	newest := len(s.backups) - 1
	for _, day := range []int{0, s.rnd.IntN(newest + 1), s.rnd.IntN(newest + 1)} {
		s.restoreDay(day)
		if s.rnd.IntN(3) == 0 {
			continue
		}
		s.awaitFiles()
		m := s.mountAnew()
		s.writeFiles(m)
		must(s.T, m.volume.Close(bg))
	}
	s.restoreDay(newest)
	s.awaitFiles()
	s.awaitVerifiedReplicas()
}

// restoreDay replaces the master, and restarts a chunkserver while the others sort their replicas.
func (s *week) restoreDay(day int) {
	p := s.masters[0]
	p.kill(true, 0)
	p.lives++ // an empty directory
	must(s.T, master.Restore(s.masterConfig(p), s.first.keys, bytes.NewReader(s.backups[day].content)))
	s.files = maps.Clone(s.backups[day].files)
	p.start()
	p.awaitServing()
	s.addToTrace("backup %d is restored", day)
	time.Sleep(s.randomDuration(10 * time.Second))
	victim := s.servers[s.rnd.IntN(len(s.servers))]
	s.addToTrace("%s is killed", victim.name)
	victim.kill(s.staysOpen, s.lossSeed()) // an open chunk needs the page cache: see the known faults
	victim.start()
	victim.awaitServing()
	time.Sleep(s.randomDuration(20 * time.Second))
}

func (s *week) awaitFiles() {
	s.Helper()
	s.eventually("all files of the backup", func() error {
		m := s.mountAnew()
		defer m.kill(false)
		found, err := m.Look("")
		for name, content := range s.files {
			if !bytes.Equal(found[name], content) {
				return errors.Join(err, fmt.Errorf("%s has %d bytes, want %d others", name, len(found[name]), len(content)))
			}
		}
		return err
	})
	s.addToTrace("all %d files are there", len(s.files))
}
