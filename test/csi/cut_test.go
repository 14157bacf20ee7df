package csi

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"lcfs/test/cluster"
)

// createCrowded creates a volume with so many files that a snapshot answers before its copy.
func (d *driver) createCrowded(id string) (dir string) {
	d.Helper()
	d.create(id, 0, nil)
	dir = d.path(0, "volumes", id, "data")
	d.shell(dir, "touch {1..70}; printf before >f")
	return dir
}

// cutAndDie gets the first answer for a snapshot from a driver that dies at the end of the copy.
func (d *driver) cutAndDie(name, volume string) *spec.Snapshot {
	d.Helper()
	d.restart("csi.copied=kill")
	cut, err := d.askForSnapshot(name, volume)
	if d.must(err); cut.ReadyToUse {
		d.Fatal("the snapshot is ready before its copy:", cut)
	}
	d.awaitDeath()
	return cut
}

// TestReportedCutStays: after the first answer, the source changes, and goes, while no controller
// runs. The next controller finishes the snapshot unasked, with the moment that was reported.
func TestReportedCutStays(t *testing.T) {
	r := newRig(t)
	d, node := r.startPair()
	source := d.createCrowded("a")
	cut := d.cutAndDie("s", "a")
	r.shell(source, "printf after >f; cd ../..; rm -r a")
	d.restart("")
	r.awaitOnly(".clones/s")
	if s := d.snapshot("s", "a"); !s.CreationTime.AsTime().Equal(cut.CreationTime.AsTime()) {
		t.Errorf("the snapshot is %v, and was cut as %v", s, cut)
	}
	d.create("restored", 0, ofSnapshot("s"))
	r.wantFile(node.publish("restored")+"/f", "before")
}

// TestReportedCutIsLost: the controller's mount ends during the copy. No later call may put another
// moment under the snapshot's name, until the snapshot is deleted.
func TestReportedCutIsLost(t *testing.T) {
	r := newRig(t)
	d := r.startDriver(0, "--only", "controller")
	d.createCrowded("a")
	d.cutAndDie("s", "a")
	shared.Kill(t, "mount-1")
	shared.Up(t)
	d.restart("")
	for range 2 {
		r.wantCode("the repeated call", d.trySnapshot("s", "a"), codes.DataLoss)
	}
	r.wantCode("a restore", d.tryCreate("b", 0, ofSnapshot("s")), codes.Unavailable)
	listed, err := d.ListSnapshots(t.Context(), &spec.ListSnapshotsRequest{SnapshotId: "s"})
	if r.must(err); len(listed.Entries) != 1 || listed.Entries[0].Snapshot.ReadyToUse ||
		!slices.Equal(d.list(), []string{"a", "s"}) {
		t.Errorf("the snapshot is listed as %v, and all are %v", listed, d.list())
	}
	d.deleteCut("s")
	r.awaitOnly("volumes/a")
	d.snapshot("s", "a")
}

// TestLostCutFreesItsName: a controller has failed to finish a lost snapshot, and another one
// deletes it. The first must not give that error to a new snapshot of the same name.
func TestLostCutFreesItsName(t *testing.T) {
	r := newRig(t)
	d := r.startDriver(0, "--only", "controller")
	d.createCrowded("a")
	d.cutAndDie("s", "a")
	shared.Kill(t, "mount-1")
	shared.Up(t)
	d.restart("")
	other := r.startDriver(0, "--only", "controller")
	r.wantCode("the repeated call", other.trySnapshot("s", "a"), codes.DataLoss)
	other.deleteCut("s")
	r.awaitOnly("volumes/a")
	d.snapshot("s", "a")
}

// deleteCut deletes a snapshot. Like an orchestrator, it repeats an aborted call.
func (d *driver) deleteCut(id string) {
	d.Helper()
	var err error
	cluster.Wait(d, "a call that is not aborted", func() error {
		if err = d.deleteSnapshot(id); grpcstatus.Code(err) == codes.Aborted {
			return err
		}
		return nil
	})
	d.must(err)
}

// TestManyCuts asks for more snapshots at once than a mount may have temporary ones, and deletes
// most of them during their copies.
func TestManyCuts(t *testing.T) {
	r := newRig(t)
	d := r.startDriver(0, "--only", "controller")
	d.createCrowded("a")
	r.must(errors.Join(callAllAtOnce(slices.Repeat([]*driver{d}, 10), func(i int, d *driver) error {
		name := fmt.Sprint("s", i)
		if _, err := d.askForSnapshot(name, "a"); err != nil || i == 0 {
			return err
		}
		return d.deleteSnapshot(name)
	})...))
	r.awaitOnly(".clones/s0", "volumes/a")
}
