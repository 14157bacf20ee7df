package master

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/client"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

func dialOperator(t *testing.T, m *Master) wire.AdminClient {
	conn := mustGet(memnet.Of(t).DialControlSocket(m.self.Dir.File(client.ControlSocket)))
	t.Cleanup(func() { conn.Close() })
	return wire.NewAdminClient(conn)
}

func kindOfCall(_ any, err error) lcfs.Kind { return lcfs.KindOf(wire.FromStatus(err)) }

// newHouseholds fills the first volume and two further ones.
func newHouseholds(t *testing.T, m *Master) (first, payroll, builds *household) {
	newServer(t, m, "cs-1", 1)
	return newHousehold(t, m, ""), newHousehold(t, m, "payroll"), newHousehold(t, m, "builds")
}

func (h *household) makeToken(uses int) pki.Token {
	text := mustGet(h.m.leading.Load().issuer.CreateToken(h.volume, lcfs.RoleClient, time.Hour, uses))
	return mustGet(pki.ParseToken(text))
}

func (h *household) signInviter(token pki.Token) *wire.InviterRequest {
	_, proof := h.id.Sign(keys.Claim{CID: h.identity.CID, Machine: h.identity.ID})
	return &wire.InviterRequest{Proof: proof, Ttl: int64(time.Hour), Secret: token.Secret[:]}
}

func (h *household) invite(t *testing.T) pki.Token {
	r := mustGet(dialAdminAs(t, h.m, h.identity).OpenInvitation(t.Context(), h.signInviter(pki.Token{})))
	return mustGet(pki.ParseToken(r.Token))
}

// guestCalls has the answers of the leader and of a follower to an empty request of a guest, for
// each call that is not in operatorCalls.
var guestCalls = map[string][2]lcfs.Kind{
	"Status":           {},
	"ListSnapshots":    {},
	"TakeSnapshot":     {lcfs.NotPermitted, lcfs.NotPermitted}, // the guest's snapshots are off
	"OpenInvitation":   {lcfs.NotPermitted, lcfs.Unavailable},
	"AwaitGuest":       {lcfs.Invalid, lcfs.Unavailable},
	"CloseInvitation":  {lcfs.Invalid, lcfs.Unavailable},
	"AnswerInvitation": {lcfs.Invalid, lcfs.Unavailable},
	"Enrol":            {lcfs.VersionMismatch, lcfs.Unavailable},
	"Precheck":         {lcfs.Invalid, lcfs.Invalid},
	"Renew":            {0, lcfs.Unavailable},
}

var operatorCalls = strings.Fields(`CreateToken RevokeTokens RevokeToken ListTokens CreateVolume SetVolume
	SuspendVolume DestroyVolume IdentifyCluster LockOffsite ScanState HoldOffsite ListChunks LocateChunk Set Backup
	BeginBackup EndBackup Drain Remove Scrub ListLostChunks RefillChunk ConfirmRefill ReplaceAuthority
	DeleteSnapshot ScheduleSnapshots Dashboard RecordOffsite Understands FindOriginal GetLineage Events ShareNote
	Reclaim`)

// TestGuestCalls makes every call of Admin and Enrolment as the owner of a further volume, at the
// leader and at a follower. A call that is added later needs a case.
func TestGuestCalls(t *testing.T) { inVirtualTime(t, testGuestCalls) }

func testGuestCalls(t *testing.T) {
	leader, follower, _ := startPair(t)
	first, payroll, builds := newHouseholds(t, leader)
	mustGet(leader.leading.Load().settle(&state.SetVolume{Number: builds.volume, Parts: state.PartSnapshots,
		Rules: state.Rules{NoSnapshots: true}}))
	harness.Await(t, "the follower to know the volume", func() bool { return isServed(t, follower, builds.identity) })
	for at, m := range []*Master{leader, follower} {
		conn := mustGet(memnet.Of(t).DialMaster(m.Addr(), builds.identity))
		defer conn.Close()
		for _, name := range []protoreflect.Name{"Admin", "Enrolment"} {
			service := wire.File_pkg_wire_control_proto.Services().ByName(name)
			for i := range service.Methods().Len() {
				method := string(service.Methods().Get(i).Name())
				want, listed := guestCalls[method]
				if slices.Contains(operatorCalls, method) {
					want[at] = lcfs.AccessDenied
				} else if !listed {
					t.Errorf("%s has no case", method)
				}
				err := callWithEmptyRequest(t, conn, string(service.FullName()), method)
				if lcfs.KindOf(err) != want[at] || err != nil && want[at] == 0 {
					t.Errorf("%s at %s: %v, want %v", method, m.self.ID, err, want[at])
				}
			}
		}
		for h, hidden := range map[*household][]string{first: {"builds", "client-v"},
			builds: {first.identity.ID, lcfs.ProjectID(first.projectID).String(), "cs-1", "master-"}} {
			b := mustGet(dialAdminAs(t, m, h.identity).Status(t.Context(),
				&wire.StatusRequest{Volume: new(uint32(payroll.volume))})).Json
			for _, word := range append(hidden, "payrol", payroll.identity.ID) {
				if bytes.Contains(b, []byte(word)) {
					t.Errorf("%s shows %s to %s: %s", m.self.ID, word, h.identity.ID, b)
				}
			}
			var s status.Cluster
			if json.Unmarshal(b, &s) != nil || s.Health == "" || len(s.Mounts) != 1 || len(s.Projects) != 1 {
				t.Errorf("%s hides the own volume from %s: %s", m.self.ID, h.identity.ID, b)
			}
		}
	}
}

func TestTokensStayInTheirVolume(t *testing.T) { inVirtualTime(t, testTokensStayInTheirVolume) }

func testTokensStayInTheirVolume(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	first, payroll, builds := newHouseholds(t, m)
	ctx, operator := t.Context(), dialOperator(t, m)
	for _, role := range []lcfs.Role{lcfs.RoleMaster, lcfs.RoleChunkserver, lcfs.RoleMachine} {
		q := &wire.CreateTokenRequest{Role: uint32(role), Ttl: int64(time.Hour), Volume: "builds"}
		if kind := kindOfCall(operator.CreateToken(ctx, q)); kind != lcfs.Invalid {
			t.Errorf("a volume's token for a %s: %v", role, kind)
		}
	}
	all := []*household{first, payroll, builds}
	var tokens []pki.Token
	for i, h := range all {
		tokens = append(tokens, h.makeToken(9))
		name, err := enrolSeat(t, tokens[i], byte(i+1), lcfs.RoleClient)
		if err != nil || lcfs.VolumeOfClient(name) != h.volume || tokens[i].VID != h.ring.VID() {
			t.Errorf("volume %d admits %s, %v", h.volume, name, err)
		}
	}
	for i, h := range all {
		for j, token := range tokens {
			_, bySeat := enrolSeat(t, token, byte(i+1), lcfs.RoleClient)
			_, _, byCertificate := memnet.Of(t).Rejoin(ctx, token, h.identity)
			if (bySeat == nil) != (i == j) || (byCertificate == nil) != (i == j) {
				t.Errorf("a machine of volume %d with a token of %d: %v, %v", h.volume, all[j].volume, bySeat, byCertificate)
			}
		}
	}
	if r, err := operator.Remove(ctx, &wire.RemoveRequest{Name: builds.identity.ID}); r.GetMounts() != 1 ||
		isServed(t, m, builds.identity) {
		t.Errorf("shutting a guest out: %v, %v", r, err)
	}
	for i, h := range all {
		if _, err := enrolSeat(t, tokens[i], byte(i+10), lcfs.RoleClient); (err != nil) != (h == builds) {
			t.Errorf("the shared token of volume %d after that: %v", h.volume, err)
		}
	}
}

func TestInvitationsStayInTheirVolume(t *testing.T) {
	inVirtualTime(t, testInvitationsStayInTheirVolume)
}

func testInvitationsStayInTheirVolume(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	first, payroll, builds := newHouseholds(t, m)
	ctx := t.Context()
	for range 16 {
		builds.invite(t)
	}
	owner := dialAdminAs(t, m, builds.identity)
	if kindOfCall(owner.OpenInvitation(ctx, builds.signInviter(pki.Token{}))) != lcfs.Limit {
		t.Error("a volume's invitations have no limit")
	}
	for inviter, stranger := range map[*household]*household{first: builds, payroll: first} {
		token, c := inviter.invite(t), dialAdminAs(t, m, stranger.identity)
		member := inviter.ring.Slots()[0].Member()
		answer := &wire.GuestRequest{Secret: token.Secret[:], Guest: &wire.Guest{Member: hex.EncodeToString(member[:])}}
		if kindOfCall(c.AnswerInvitation(ctx, answer)) != lcfs.Unauthenticated ||
			kindOfCall(c.AwaitGuest(ctx, stranger.signInviter(token))) != lcfs.Unauthenticated {
			t.Errorf("volume %d takes part in an invitation to %d", stranger.volume, inviter.volume)
		}
		_, _ = c.CloseInvitation(ctx, stranger.signInviter(token))
		name, err := enrolSeat(t, token, 0, lcfs.RoleClient)
		if err != nil || lcfs.VolumeOfClient(name) != inviter.volume {
			t.Errorf("the invitation to %d admits %s, %v", inviter.volume, name, err)
		}
	}
}
