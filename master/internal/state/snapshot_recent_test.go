package state

import (
	"fmt"
	"slices"
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// chooseTaking returns a command that takes a snapshot, of any kind that the cluster has.
func (w *workload) chooseTaking(scope Scope) Command {
	name := fmt.Sprint("s", len(w.log))
	switch n := len(w.log) % 5; {
	case !w.m.totals.recent || n == 0:
		return &TakeSnapshot{Name: name, Scope: scope}
	case n == 1 || scope != AllVolumes:
		return &TakeCleanUp{Name: name, Scope: scope}
	}
	return &TakeRecent{Name: name}
}

func (w *workload) takeRecent() uint64 {
	w.mustApply(&TakeRecent{Name: fmt.Sprint("recent", len(w.log))})
	return w.m.totals.Latest
}

func (w *workload) dropAndFree(snapshots ...uint64) {
	for _, s := range snapshots {
		w.mustApply(&DropSnapshot{s})
	}
	w.freeSnapshots(1 << 30)
}

func readSchedule(m *Machine) (s Schedule) {
	m.View(func(v *View) { s = v.Schedule() })
	return s
}

func describeSnapshot(s Snapshot) string {
	text := "snapshot " + s.Name
	for i, is := range []bool{s.Scheduled, s.Recent, s.CleanUp, s.Going} {
		if is {
			text += []string{" scheduled", " recent", " clean-up", " going"}[i]
		}
	}
	return fmt.Sprint(text, " bytes=", s.Bytes)
}

// parseSnapshotCommand reads "snapshot scheduled|recent|clean-up|drop|free NAME".
func (s *scripter) parseSnapshotCommand(f []string) Command {
	var number uint64
	s.m.View(func(v *View) {
		for _, row := range v.Snapshots() {
			if row.Name == f[2] {
				number = row.Number
			}
		}
	})
	return map[string]Command{"scheduled": &TakeSnapshot{Name: f[2], Scheduled: true}, "recent": &TakeRecent{f[2]},
		"clean-up": &TakeCleanUp{Name: f[2]}, "drop": &DropSnapshot{number}, "free": &FreeSnapshot{number}}[f[1]]
}

// TestKindsHaveOwnPlaces uses up the places of the recent snapshots, and then the usual ones.
func TestKindsHaveOwnPlaces(t *testing.T) {
	w := newWorkload(t, 1)
	defer w.m.Close()
	for range MaxRecent {
		w.takeRecent()
	}
	w.applyExpecting(lcfs.Limit, &TakeRecent{"one more"})
	w.mustApply(&TakeCleanUp{Name: "first"})
	for i := range MaxSnapshots {
		w.mustApply(&TakeSnapshot{Name: fmt.Sprint(i)})
	}
	w.applyExpecting(lcfs.Limit, &TakeSnapshot{Name: "one more"})
	w.mustApply(&TakeCleanUp{Name: "second"})
}

// TestUpgradeKeepsSchedule: only a cluster that begins with this release gets the new default.
func TestUpgradeKeepsSchedule(t *testing.T) {
	for from, weekly := range map[ClusterVersion]uint32{Baseline: 6, WithSnapshots: 4, WithTouches: 4} {
		m, _ := newFormattedMachine(t)
		for _, to := range []ClusterVersion{from, WithRecent, WithRecent} {
			applyNext(t, m, RaiseTo(to))
			if got := readSchedule(m); got != (Schedule{24, 7, weekly, ".snapshots"}) {
				t.Errorf("from version %d, the schedule at %d is %+v", from, to, got)
			}
		}
		row := m.totals.encode()
		if got, err := parseTotals(row); row[0] != recentFormat || !got.recent || !got.touches {
			t.Errorf("the totals have format %d, and are %+v: %v", row[0], got, err)
		}
		m.Close()
	}
}

// TestKeeperOfBytes deletes a file from before the hourly snapshot, and a later one. Recent
// snapshots have both.
func TestKeeperOfBytes(t *testing.T) {
	for seed := range uint64(2) { // the first volume, and a further one
		w := newEditors(t, seed)
		a := w.machines[0]
		write := func(name string, length uint32) lcfs.Ino {
			file := w.create(a, w.root, name, meta.TypeFile)
			w.chunk = w.fillChunk(false)
			w.mustChange(a, func(c *meta.Commit) { w.putExtent(c, file, 0, length) })
			w.mustApply(&CloseChunk{w.chunk})
			return file
		}
		expect := func(counted int64, want ...int64) {
			t.Helper()
			w.m.View(func(v *View) {
				var got []int64
				for _, s := range v.Snapshots() {
					got = append(got, v.BytesInSnapshot(s, a.Number))
				}
				if sum := v.SnapshotBytesByVolume()[a.Number]; !slices.Equal(got, want) || sum != counted {
					t.Errorf("volume %d has the bytes %v, of which %d count; want %v and %d", a.Number, got, sum,
						want, counted)
				}
			})
		}
		old := write("old", 100)
		w.mustApply(&TakeSnapshot{Name: "hourly", Scheduled: true})
		young := write("young", 30)
		first, second := w.takeRecent(), w.takeRecent()
		w.removeAllNames(a)
		w.mustApply(&FreeOrphans{[]lcfs.Ino{old, young}})
		expect(100, 100, 0, 30)
		w.dropAndFree(second)
		expect(100, 100, 30)
		w.dropAndFree(first)
		expect(100, 100)
		checkState(t, w.m)
	}
}

// TestBriefFilesLeaveNoEdits has a file live through some recent snapshots, which then expire.
func TestBriefFilesLeaveNoEdits(t *testing.T) {
	for name, k := range map[string]struct {
		writer, remover int // the first machine creates the file
		isOld           bool
		want            string
	}{
		"the creator's own file":       {},
		"the same before WithRecent":   {isOld: true, want: "-file content"},
		"another machine removes it":   {remover: 1, want: "-file"},
		"another machine has written":  {writer: 1, want: "-file content"},
		"that machine also removes it": {writer: 1, remover: 1, want: "-file content"},
	} {
		for _, order := range [][]int{{0, 1, 2}, {2, 1, 0}, {1, 2, 0}} {
			w := newEditors(t, 0)
			w.m.totals.recent = !k.isOld
			hourly := w.takeSnapshot(AllVolumes)
			file := w.create(w.machines[0], w.root, "file", meta.TypeFile)
			recent := []uint64{w.takeRecent()}
			w.mustChange(w.machines[k.writer], func(c *meta.Commit) { w.putExtent(c, file, 0, 10) })
			recent = append(recent, w.takeRecent())
			w.removeAllNames(w.machines[k.remover])
			w.mustApply(&FreeOrphan{file})
			recent = append(recent, w.takeRecent())
			w.expectEdits(hourly, "-file content")
			for _, i := range order {
				w.dropAndFree(recent[i])
			}
			if got := w.describeEdits(hourly); got != k.want {
				t.Errorf("%s, in the order %v: the edits are %q, want %q", name, order, got, k.want)
			}
			checkState(t, w.m)
		}
	}
}

// TestBriefTreesLeaveNoEdits has a machine make and remove a tree. The whole path stays if the file
// in it is another machine's.
func TestBriefTreesLeaveNoEdits(t *testing.T) {
	for creator, want := range []string{"", "-file -inner -outer"} {
		w := newEditors(t, 0)
		a, hourly := w.machines[0], w.takeSnapshot(AllVolumes)
		inner := w.create(a, w.create(a, w.root, "outer", meta.TypeDir), "inner", meta.TypeDir)
		w.create(w.machines[creator], inner, "file", meta.TypeFile)
		recent := w.takeRecent()
		w.removeAllNames(a)
		w.dropAndFree(recent)
		w.expectEdits(hourly, want)
		checkState(t, w.m)
	}
}

// TestFreezeKeepsCleanUps: the snapshot of a clean-up must not expire in a restored copy.
func TestFreezeKeepsCleanUps(t *testing.T) {
	w := newWorkload(t, 1)
	defer w.m.Close()
	w.mustApply(&TakeCleanUp{Name: "a"})
	w.m.FreezeSnapshots()
	w.m.View(func(v *View) {
		if s := v.Snapshots()[0]; !s.IsManual() {
			t.Errorf("the copy has %+v", s)
		}
	})
}

// recentRecords returns one of each row and command of WithRecent.
func recentRecords() []record {
	return []record{
		&Snapshot{Number: 1, Name: "a", Taken: 2, Scheduled: true, Bytes: 3},
		&Snapshot{Number: 1, Name: "a", Taken: 2, Recent: true, Bytes: 3},
		&Snapshot{Number: 1, Name: "a", Taken: 2, CleanUp: true, Bytes: 3, Scope: OnlyVolume(4)},
		&entry{Time: 1, Cmd: &TakeRecent{Name: "a"}},
		&entry{Time: 1, Cmd: &TakeCleanUp{Name: "a"}},
		&entry{Time: 1, Cmd: &TakeCleanUp{Name: "a", Scope: OnlyVolume(2)}},
		&entry{Time: 1, Cmd: RaiseTo(WithRecent)},
		&entry{Time: 1, Cmd: SetRecent(2)},
	}
}
