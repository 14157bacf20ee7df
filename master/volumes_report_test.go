package master

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"lcfs/internal/status"
	"lcfs/master/internal/access"
	"lcfs/master/internal/report"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

func destroyAsOperator(t *testing.T, m *Master, n lcfs.VolumeNumber) (members int, err error) {
	s := mustGet(dialOperator(t, m).DestroyVolume(t.Context(), &wire.DestroyVolumeRequest{Number: uint32(n)}))
	for {
		p, err := s.Recv()
		if members += len(p.GetMembers()); err != nil || p.Done {
			return members, wire.FromStatus(err)
		}
	}
}

// TestDestroyLeavesNoAccess looks for the certificates, tokens, seats and reports of a destroyed
// volume. Its events stay, for the operator alone.
func TestDestroyLeavesNoAccess(t *testing.T) { inVirtualTime(t, testDestroyLeavesNoAccess) }

func testDestroyLeavesNoAccess(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	first, payroll, builds := newHouseholds(t, m)
	ctx, operator := t.Context(), dialOperator(t, m)
	awaitEvent := func(text string) {
		harness.Await(t, text, func() bool {
			return strings.Contains(mustGet(operator.Events(ctx, &wire.EventsRequest{})).String(), text)
		})
	}
	awaitEvent("volume payroll was created")
	invited := mustGet(enrolSeat(t, payroll.invite(t), 1, lcfs.RoleClient))
	mustGet(operator.Remove(ctx, &wire.RemoveRequest{Name: invited}))
	mustGet(enrolSeat(t, payroll.makeToken(5), 2, lcfs.RoleClient))
	awaitEvent("has been shut out")
	if members, err := destroyAsOperator(t, m, payroll.volume); members != 1 || err != nil {
		t.Fatal(members, err)
	}
	awaitEvent("volume payroll was destroyed")
	m.self.State.View(func(v *state.View) {
		reports := fmt.Sprint(v.LastReports())
		if left := len(v.Options("uses/")) + len(v.Options("seat/")) + len(v.Tokens()); left > 0 ||
			strings.Contains(reports, fmt.Sprintf("volume %d ", payroll.volume)) || strings.Contains(reports, "client-v") {
			t.Errorf("%d tokens and options are left, and the reports %s", left, reports)
		}
	})
	for _, last := range []uint32{0, 1} {
		seen := mustGet(dialAdminAs(t, m, first.identity).Events(ctx, &wire.EventsRequest{Last: last}))
		if text := seen.String(); len(seen.Events) == 0 || strings.Contains(text, "payrol") || strings.Contains(text, "client-v") {
			t.Errorf("the first volume's last %d events are %s", last, text)
		}
	}

	heir := newHousehold(t, m, "payroll")
	if _, err := destroyAsOperator(t, m, payroll.volume); err != nil || !isServed(t, m, heir.identity) ||
		!isServed(t, m, builds.identity) {
		t.Errorf("a repeated request has hit another volume, or fails with %v", err)
	}
	if _, err := renew(t, m, payroll.identity); !errors.Is(err, lcfs.Unauthenticated) {
		t.Errorf("a certificate of the destroyed volume is renewed: %v", err)
	}
	if _, err := destroyAsOperator(t, m, lcfs.FirstVolume); !errors.Is(err, lcfs.Invalid) {
		t.Errorf("destroying the first volume: %v", err)
	}
}

// TestGuestClaimsAreNotes has a guest fill its volume, and claim all that would degrade the cluster
// if a mount of the first volume said it.
func TestGuestClaimsAreNotes(t *testing.T) { inVirtualTime(t, testGuestClaimsAreNotes) }

func testGuestClaimsAreNotes(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	newServer(t, m, "cs-1", 1)
	h, reporter := newHousehold(t, m, "builds"), m.leading.Load().reporter
	mustGet(dialOperator(t, m).SetVolume(t.Context(),
		&wire.SetVolumeRequest{Number: uint32(h.volume), Rules: &wire.SetProject{Files: proto.Int64(2)}}))
	var s *status.Cluster
	for _, note := range []string{status.NoBackups.What, "'lcfs volume set builds --files", "cannot connect to cs-1",
		"'lcfs key publish --volume builds'", "has crashed 5 times"} {
		harness.Await(t, note, func() bool {
			now := time.Now().UnixNano()
			h.say(&wire.Up{Id: 1 << 60, Body: &wire.Up_KeepAlive{KeepAlive: &wire.KeepAlive{Now: now, OldKeyring: true,
				Unreached: []string{"cs-1"}, Takeover: &wire.Takeover{At: now, Count: 5, Crash: true, Crashes: 5}}}})
			s = reporter.Status()
			return strings.Contains(fmt.Sprint(s.Reasons), note)
		})
		for _, r := range s.Reasons {
			if strings.Contains(r.What, s.Mounts[0].Place()) && (r.Volume != "builds" || r.Health != status.Healthy) {
				t.Errorf("a guest has caused %+v", r)
			}
		}
	}
	if len(s.Projects) != 1 || s.Projects[0].Outer != 0 || s.Projects[0].Volume != "builds" || s.Mounts[0].Volume != "builds" {
		t.Errorf("the projects are %+v, and the mounts %+v", s.Projects, s.Mounts)
	}
	values := map[string]float64{}
	for _, f := range mustGet(m.metrics.Registry.Gather()) {
		values[f.GetName()] = f.Metric[0].GetGauge().GetValue()
	}
	for name, want := range map[string]float64{"limit_files": 2, "members": 1, "mounts": 1, "project_info": 1, "client_info": 1} {
		if got := values["lcfs_cluster_volume_"+name]; got != want {
			t.Errorf("the metric %s is %v, want %v", name, got, want)
		}
	}
}

// TestFaultOfVolumeHasNoName: the first volume's clients get a reason for the cluster's health.
func TestFaultOfVolumeHasNoName(t *testing.T) { inVirtualTime(t, testFaultOfVolumeHasNoName) }

func testFaultOfVolumeHasNoName(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	s := report.Confine(m.self, &status.Cluster{Health: status.Degraded, Reasons: []status.Reason{
		{Health: status.Degraded, Volume: "payroll", What: "payroll/a", Remedy: "payroll/a"},
		{Health: status.Degraded, Volume: "payroll2", What: "payroll2/a"},
		{Health: status.Healthy, What: "a note"},
		{Health: status.Healthy, Volume: "payroll", What: "payroll"}}}, lcfs.FirstVolume)
	if len(s.Reasons) != 2 || s.Reasons[0].Health != s.Health || strings.Contains(fmt.Sprint(s.Reasons), "payroll") {
		t.Errorf("the reasons are %+v", s.Reasons)
	}
}

// TestFollowerKnowsDestroyedVolume checks that a follower's refusal is final, except for a volume
// that may be too new for it. A mount may know no other master.
func TestFollowerKnowsDestroyedVolume(t *testing.T) {
	inVirtualTime(t, testFollowerKnowsDestroyedVolume)
}

func testFollowerKnowsDestroyedVolume(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	newServer(t, m, "cs-1", 1)
	h := newHousehold(t, m, "payroll")
	mustGet(destroyAsOperator(t, m, h.volume))
	follower := access.NewGate(m.self, func() bool { return false })
	if err := follower.CheckMember(lcfs.RoleClient, h.identity.ID); lcfs.KindOf(err) != lcfs.Unauthenticated {
		t.Errorf("a member of a destroyed volume gets %v", err)
	}
	behind, _ := startNew(t, testConfig(t)) // has the state from just before the volume
	follower = access.NewGate(behind.self, func() bool { return false })
	if err := follower.CheckMember(lcfs.RoleClient, h.identity.ID); lcfs.KindOf(err) != lcfs.Unavailable {
		t.Errorf("a member of a new volume gets %v", err)
	}
}
