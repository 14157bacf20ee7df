package report

import (
	"crypto/x509"
	"os"
	"regexp"
	"slices"
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/replicas"
	"lcfs/pkg/lcfs"
)

// silentAlerts are the alerts of which a team without Prometheus does not hear.
var silentAlerts = map[string]string{
	"LcfsNotScraped":  "it concerns only Prometheus",
	"LcfsMountCutOff": "the masters cannot tell such a mount from a laptop that sleeps",
	"LcfsInputOutputErrors": "the program gets the error at once, and each lasting cause calls by itself: " +
		"lost chunks, lost locks and lost changes",
	"LcfsBackupOld": "one 'lcfs backup' before an upgrade promises no schedule; overdue automatic backups do call",
}

// alertCases puts a healthy cluster into the state in which each alert fires.
var alertCases = map[string]func(*diagnosis){
	"LcfsUnavailable":      func(d *diagnosis) { d.Chunks.ByReplicas[0] = 1 },
	"LcfsAtRisk":           func(d *diagnosis) { d.Chunks.ByReplicas[1] = 1 },
	"LcfsMasterPortClosed": func(d *diagnosis) { d.Masters[1].Alive, d.Masters[1].Unreachable = false, true },
	"LcfsServerDown":       func(d *diagnosis) { d.Masters[1].Alive, d.Masters[1].Stalled = false, true },
	"LcfsPortClosed":       func(d *diagnosis) { d.Chunkservers[0].Unreached = &status.Unreached{Mounts: 1} },
	"LcfsServerRunsTwice":  func(d *diagnosis) { d.Chunkservers[0].Duplicate = &status.Duplicate{} },
	"LcfsDiskFailed":       func(d *diagnosis) { d.Chunkservers[0].Sick = []status.SickDisk{{Dir: "/srv"}} },
	"LcfsDamage":           func(d *diagnosis) { d.Chunks.Damaged = 1 },
	"LcfsCopiesStandStill": func(d *diagnosis) { d.backlog.Waits[replicas.Room] = 1 },
	"LcfsCodingHeldUp":     func(d *diagnosis) { d.Coding = status.Coding{Setting: "on", Hindrance: "x"} },
	"LcfsNearlyFull":       func(d *diagnosis) { d.Chunkservers[0].Used, d.Chunkservers[0].Capacity = 86, 100 },
	"LcfsMasterBehind":     func(d *diagnosis) { d.Masters[0].Behind = new(11.0) },
	"LcfsZoneFull":         func(d *diagnosis) { d.Zones = []status.Zone{{Counted: true}, {Name: "b", Full: true}} },
	"LcfsChunksInOneZone": func(d *diagnosis) {
		d.Zones = []status.Zone{{Counted: true, Chunks: 1}, {Name: "b", HasRoom: true}}
	},
	"LcfsProjectFilling":    func(d *diagnosis) { d.Projects = []status.Project{{Bytes: usedPercent(80)}} },
	"LcfsProjectNearlyFull": func(d *diagnosis) { d.Projects = []status.Project{{Volume: "hr", Files: usedPercent(95)}} },
	"LcfsVolumeFilling":     func(d *diagnosis) { d.Volumes[0].Bytes = usedPercent(80) },
	"LcfsVolumeNearlyFull":  func(d *diagnosis) { d.Volumes[0].Metadata = usedPercent(95) },
	"LcfsMasterDiskFull":    func(d *diagnosis) { d.Masters[0].Disk = status.Disk{Free: 999e6, Size: 8e9} },
	"LcfsSnapshotsGo":       func(d *diagnosis) { d.Snapshots.Yielded = 1 },
	"LcfsChangesWait":       func(d *diagnosis) { d.Mounts = []status.Mount{{State: "live", Oldest: 61}} },
	"LcfsOffsiteOverdue":    func(d *diagnosis) { d.Offsite = []status.Offsite{{Overdue: true}} },
	"LcfsOffsiteFailing":    func(d *diagnosis) { d.Offsite = []status.Offsite{{Error: "x"}} },
	"LcfsOffsiteDamaged":    func(d *diagnosis) { d.Offsite = []status.Offsite{{LostFiles: 1}} },
	"LcfsCertificateEnds": func(d *diagnosis) {
		leaf := &x509.Certificate{NotBefore: time.Now().AddDate(-10, 0, 0), NotAfter: time.Now().AddDate(0, 0, 29)}
		d.Masters[0].Certificate = status.NewCertificate(leaf, nil)
	},
	"LcfsNoLeader": func(d *diagnosis) {
		d.Masters[1].Alive = false
		d.rollback = describeAbsentMasters(d.Masters, "m1")
	},
}

func usedPercent(n int64) status.Quota { return status.Quota{Used: n, Limit: 100} }

// listCalls returns the reasons that call for help, after a change to a healthy cluster that has
// a further volume and some reminders.
func listCalls(change func(*diagnosis)) []status.Reason {
	d := newDiagnosis(2)
	for _, id := range []lcfs.ServerID{"1", "2", "3"} {
		d.Masters = append(d.Masters, status.Master{ID: "m" + id, Alive: true, Votes: true})
		d.Chunkservers = append(d.Chunkservers, status.Chunkserver{ID: "c" + id, State: status.Alive, Reported: true})
	}
	d.Volumes, d.Contents = []status.Volume{{Name: "hr", Suspended: time.Now()}}, &status.Contents{}
	d.fullOn, d.Chunkservers[2].Quarantined = time.Now(), 1
	change(d)
	_, reasons := d.judgeHealth()
	further := volumeDiagnosis{Volume: &d.Volumes[0], cluster: d, projects: d.Projects}
	return filter(slices.Concat(reasons, further.listNotes()), status.Reason.CallsForHelp)
}

// TestAlertsCallForHelp compares the alerts for Prometheus with the reasons that call for help.
func TestAlertsCallForHelp(t *testing.T) {
	rules, err := os.ReadFile("../../../deploy/monitoring/lcfs.rules.yml")
	if err != nil {
		t.Fatal(err)
	}
	if calls := listCalls(func(*diagnosis) {}); len(calls) > 0 {
		t.Fatalf("a healthy cluster calls for help: %v", calls)
	}
	alerts := regexp.MustCompile(`- alert: (\w+)`).FindAllStringSubmatch(string(rules), -1)
	for _, match := range alerts {
		switch name := match[1]; {
		case silentAlerts[name] != "":
		case alertCases[name] == nil:
			t.Errorf("%s has neither a case nor an exception", name)
		case len(listCalls(alertCases[name])) == 0:
			t.Errorf("no reason calls for help while %s fires", name)
		}
	}
	if len(alerts) != len(alertCases)+len(silentAlerts) {
		t.Errorf("there are %d alerts, %d cases and %d exceptions", len(alerts), len(alertCases), len(silentAlerts))
	}
}

// TestLevelsOfSpace: one small server calls first, and the whole cluster calls again.
func TestLevelsOfSpace(t *testing.T) {
	for used, want := range map[uint64]status.Reason{
		0:   {What: "c1 is more than 85 % full"},
		870: {What: "the chunkservers' disks are 88 % full", Level: 1},
	} {
		calls := listCalls(func(d *diagnosis) {
			d.Chunkservers[0].Used, d.Chunkservers[0].Capacity = 98, 100
			d.Chunkservers[1].Used, d.Chunkservers[1].Capacity = used, 1000
		})
		want.Health, want.Topic, want.Remedy = status.Healthy, spaceTopic, remedyForSpace
		if len(calls) != 1 || calls[0] != want {
			t.Errorf("got %+v, want %+v", calls, want)
		}
	}
}

// TestFillingEndsLate: disks that hover around the mark call once.
func TestFillingEndsLate(t *testing.T) {
	var memory fillingMemory
	for i, used := range []uint64{84, 86, 84, 81, 79, 84} {
		calls := listCalls(func(d *diagnosis) {
			d.wasFilling, d.Chunkservers[0].Used, d.Chunkservers[0].Capacity = &memory, used, 100
		})
		if want := i > 0 && i < 4; (len(calls) > 0) != want {
			t.Errorf("step %d, at %d %%: %v", i, used, calls)
		}
	}
}

// TestRecentBytesFillNothing has disks that are 90 % full, and two replicas of each chunk.
func TestRecentBytesFillNothing(t *testing.T) {
	for recent, wantsCall := range map[int64]bool{0: true, 60: true, 90: false, 5000: false} {
		calls := listCalls(func(d *diagnosis) {
			for i := range d.Chunkservers {
				d.Chunkservers[i].Used, d.Chunkservers[i].Capacity = 900, 1000
			}
			d.Snapshots = status.Snapshots{Bytes: 5000, RecentBytes: recent, RecentYield: true}
		})
		if (len(calls) > 0) != wantsCall {
			t.Errorf("with %d bytes in recent snapshots: %v", recent, calls)
		}
	}
}

// TestStallingDiskCalls: the disk is named while its server runs, and the health stays.
func TestStallingDiskCalls(t *testing.T) {
	calls := listCalls(func(d *diagnosis) {
		d.Masters[1].DiskStallSeconds = 30
		d.Chunkservers[0].Warnings = []status.DiskWarning{{Dir: "/a"}, {Dir: "/b", StallSeconds: 40}}
		d.Chunkservers[1].State, d.Chunkservers[1].Warnings = status.Left, d.Chunkservers[0].Warnings
	})
	var got []string
	for _, r := range calls {
		got = append(got, r.Health+": "+r.Topic)
	}
	if !slices.Equal(got, []string{"HEALTHY: the stalls of the disk of m2", "HEALTHY: the stalls of disk /b of c1"}) {
		t.Errorf("got %+v", calls)
	}
}
