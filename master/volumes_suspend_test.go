package master

import (
	"slices"
	"strings"
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/tally"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

func (h *household) setSuspended(t *testing.T, m *Master, on bool) {
	mustGet(dialOperator(t, m).SuspendVolume(t.Context(),
		&wire.SuspendVolumeRequest{Number: uint32(h.volume), Resume: !on}))
}

func (h *household) enrol(t *testing.T, token pki.Token) (*pki.Identity, error) {
	identity, _, err := memnet.Of(t).Enrol(t.Context(), token, lcfs.RoleClient, "", "", "")
	return identity, err
}

func awaitEventKind(t *testing.T, m *Master, kind string) {
	harness.Await(t, "the event "+kind, func() (found bool) {
		m.self.State.View(func(v *state.View) {
			found = slices.ContainsFunc(v.Events(0, 1000), func(e state.Event) bool { return e.Kind == kind })
		})
		return found
	})
}

// TestSuspendedVolumeKeepsSessions suspends a volume under two leaders. After the resume, one
// mount is much slower than the other.
func TestSuspendedVolumeKeepsSessions(t *testing.T) {
	inVirtualTime(t, testSuspendedVolumeKeepsSessions)
}

func testSuspendedVolumeKeepsSessions(t *testing.T) {
	c := testConfig(t)
	m, stop := startNew(t, c)
	newServer(t, m, "cs-1", 1)
	h := newHousehold(t, m, "builds")
	slow := &household{}
	slow.fakeMount, slow.id = newMountAs(t, m, h.identity), h.id
	slow.greet(&wire.Hello{})
	h.setSuspended(t, m, true)
	h.setSuspended(t, m, true)
	for range h.answers { // closed with the stream
	}
	awaitEventKind(t, m, "volume-suspended")
	stop()
	m, _ = start(t, c)
	began := time.Now()
	if d := h.greet(&wire.Hello{}); d.Kind != uint32(lcfs.Unavailable) || !d.GetWelcome().GetSuspended() ||
		time.Since(began) < time.Second {
		t.Errorf("after %v, a running mount gets %v", time.Since(began), d)
	}
	time.Sleep(30 * time.Second)
	h.setSuspended(t, m, false)
	for _, mount := range []*household{h, slow} {
		if d := mount.greet(&wire.Hello{Acked: mount.seq, Lease: 1}); d.Kind != 0 {
			t.Fatalf("after the resume, a mount gets %v", d)
		}
		time.Sleep(8 * time.Second)
	}
	h.newRange()
	awaitEventKind(t, m, "volume-resumed")
}

func TestSuspendedVolumeRefusesNewWork(t *testing.T) {
	inVirtualTime(t, testSuspendedVolumeRefusesNewWork)
}

func testSuspendedVolumeRefusesNewWork(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	_, other, h := newHouseholds(t, m)
	ctx, l, member, token := t.Context(), m.leading.Load(), dialAdminAs(t, m, h.identity), h.makeToken(1)
	h.servers.Store(&serverList{})
	h.greet(&wire.Hello{Servers: &wire.KnownServers{}})
	harness.Await(t, "the list of chunkservers", func() bool { return len(h.servers.Load().updates) > 0 })
	h.setSuspended(t, m, true)
	_, enrolled := h.enrol(t, token)
	_, invited := member.OpenInvitation(ctx, h.signInviter(pki.Token{}))
	_, taken := member.TakeSnapshot(ctx, &wire.TakeSnapshotRequest{})
	for i, err := range []error{enrolled, invited, taken} {
		if err == nil || !strings.Contains(err.Error(), "has suspended the volume builds") {
			t.Errorf("call %d: %v", i, err)
		}
	}
	h.sid = lcfs.NewSessionID()
	if d := h.greet(&wire.Hello{}); d.Kind != uint32(lcfs.Invalid) || !strings.Contains(d.Error, "suspended") {
		t.Errorf("a new mount gets %v", d)
	}
	// This mount's session had ended before; a permanent error would reach its programs.
	if d := h.greet(&wire.Hello{Servers: h.servers.Load().updates[0].Told()}); d.Kind != uint32(lcfs.Unavailable) {
		t.Errorf("a running mount with a new session gets %v", d)
	}
	other.newRange()
	for who, want := range map[*household]bool{h: true, other: false} {
		b := mustGet(dialAdminAs(t, m, who.identity).Status(ctx, &wire.StatusRequest{})).Json
		if strings.Contains(string(b), "suspended") != want {
			t.Errorf("the member of volume %d sees %s", who.volume, b)
		}
	}
	began := time.Now()
	if l.snapshots.Flush(ctx, state.OnlyVolume(h.volume)); time.Since(began) > 0 {
		t.Errorf("a flush waits for %v", time.Since(began))
	}
	if kind := kindOfCall(dialOperator(t, m).SuspendVolume(ctx, &wire.SuspendVolumeRequest{})); kind != lcfs.Invalid {
		t.Errorf("the suspension of the first volume: %v", kind)
	}
	h.setSuspended(t, m, false)
	mustGet(h.enrol(t, token))
	h.setSuspended(t, m, true)
	mustGet(destroyAsOperator(t, m, h.volume))
	m.self.State.View(func(v *state.View) {
		if !v.SuspendedSince(h.volume).IsZero() {
			t.Error("the option outlasts the volume")
		}
	})
}

// TestShutOutEndsOwnInvitations removes a guest's machine, and then the inviter's.
func TestShutOutEndsOwnInvitations(t *testing.T) { inVirtualTime(t, testShutOutEndsOwnInvitations) }

func testShutOutEndsOwnInvitations(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	first, other, h := newHouseholds(t, m)
	l := m.leading.Load()
	for _, h := range []*household{first, h} {
		spared, spare, foreign := h.invite(t), h.invite(t), other.invite(t)
		l.admin.RefuseMachine(mustGet(h.enrol(t, h.makeToken(1))).ID)
		if _, err := h.enrol(t, spared); err != nil {
			t.Errorf("the removal of another machine ends an invitation: %v", err)
		}
		mustGet(l.admin.Remove(t.Context(), lcfs.ServerID(h.identity.ID), false))
		if _, err := h.enrol(t, spare); lcfs.KindOf(err) != lcfs.Unauthenticated {
			t.Errorf("the invitation of a removed machine: %v", err)
		}
		mustGet(other.enrol(t, foreign))
	}
}

// TestBusyVolumes has one volume take locks, and another one mount again and again.
func TestBusyVolumes(t *testing.T) { inVirtualTime(t, testBusyVolumes) }

func testBusyVolumes(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	_, payroll, builds := newHouseholds(t, m)
	awaitBusy := func(want ...string) {
		harness.Await(t, "the busy volumes and mounts: "+strings.Join(want, ", "), func() bool {
			s, got := m.leading.Load().reporter.Status(), []string{}
			for _, v := range status.BusiestVolumes(s.Volumes, 3) {
				got = append(got, v.Name+": "+v.DescribeLoad())
			}
			for _, mount := range status.BusiestMounts(s.Mounts, 3) {
				got = append(got, mount.Volume+": "+mount.Traffic.Describe())
			}
			return slices.Equal(got, want)
		})
	}
	awaitBusy()
	for range 24 {
		builds.must(&wire.Command{Body: &wire.Command_EndSession{EndSession: &wire.EndSession{}}})
		builds.sid, builds.seq = lcfs.NewSessionID(), 0
		builds.greet(&wire.Hello{})
	}
	var sum tally.Sum
	sum.Took[tally.Lock][0] = 5000
	payroll.say(&wire.Up{Body: &wire.Up_KeepAlive{KeepAlive: &wire.KeepAlive{Tally: wire.NewTally(&sum)}}})
	awaitBusy("payroll: 1 mount, 1 new in the last minute, 500 operations/s",
		"builds: 1 mount, 25 new in the last minute", "payroll: 500 operations/s")
	time.Sleep(time.Minute)
	awaitBusy()
}
