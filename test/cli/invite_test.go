package cli

import (
	"encoding/json"
	"os"
	"regexp"
	"strings"
	"testing"

	"lcfs/internal/status"
	"lcfs/pkg/client"
	"lcfs/pkg/keys"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
	"lcfs/test/cluster"
	"lcfs/test/harness"
)

// TestInvite lets in the laptop of an ordinary user, who has a local volume, too.
func TestInvite(t *testing.T) {
	h, laptop := newHome(t), newUser(t)
	owner, team, private := h.mount(t, "owner"), laptop.path("@/team"), laptop.path("@/private")
	must(t, os.WriteFile(owner+"/file", []byte("shared"), 0o644))
	laptop.run(t, "mount", private) // makes the directory

	withdrawn := h.command("key", "invite", "--mount", owner)
	invitation, wait := harness.StartInviter(t, withdrawn)
	must(t, withdrawn.Process.Signal(os.Interrupt))
	if said, err := wait(); err == nil || h.run(t, "token", "list") != "" {
		t.Errorf("the token has outlived Ctrl-C: %s", said)
	}
	wantText(t, laptop.refused(t, 1, "mount", "--join", invitation, team), "'lcfs key invite'")

	invitation, wait = harness.StartInviter(t, h.command("key", "invite", "--mount", owner, "--read-only"))
	wantText(t, h.run(t, "token", "list"), "invitation")
	answerWithoutSecret(t, h, invitation)
	paste := laptop.command("mount", "--join", "-", team)
	paste.Stdin = strings.NewReader(invitation[:70] + "\r\n" + invitation[70:] + "\r\n")
	harness.Text(t, paste)
	said, err := wait()
	if slots := keySlots(t, h, owner); err != nil || len(slots) != 2 || !slots[status.ThisHost()].ReadOnly {
		t.Fatalf("the keys are %+v after %v: %s", slots, err, said)
	}
	wantText(t, laptop.refused(t, 1, "key", "invite", "--mount", team), "the machine that made the volume")
	wantText(t, laptop.refused(t, 1, "mount", "--join", invitation, "--state-dir", "@/thief", "@/stolen"), "is used")

	// The same invitation again, at the place of the local volume, must not take that place.
	laptop.run(t, "umount", team)
	laptop.run(t, "mount", team)
	laptop.shell(t, `grep shared "$1/file"`, team)
	laptop.run(t, "umount", team)
	laptop.run(t, "umount", private)
	laptop.run(t, "mount", "--join", invitation, private)
	laptop.run(t, "umount", private)
	laptop.run(t, "mount", private)
	laptop.shell(t, `test ! -e "$1/file"`, private)
	laptop.run(t, "umount", private)
	must(t, os.Rename(laptop.path("@/.local/share/lcfs"), laptop.path("@/moved")))
	laptop.run(t, "mount", "--data-dir", "@/moved", private)
	laptop.run(t, "umount", private)
	wantText(t, laptop.refused(t, 1, "mount", private), "--data-dir")

	removed := keySlots(t, h, owner)[status.ThisHost()].Recipient
	h.run(t, "key", "rename", "--mount", owner, status.ThisHost(), "the old laptop")
	wantText(t, h.refused(t, 1, "key", "remove", "--mount", owner, "the old labtop"), `"the old laptop"?`)
	h.run(t, "key", "remove", "--mount", owner, "the old laptop")
	cluster.Wait(t, "the laptop to be shut out", func() error {
		if !strings.Contains(h.run(t, "events"), "client-") {
			return os.ErrNotExist
		}
		return nil
	})
	invitation, wait = harness.StartInviter(t, h.command("key", "invite", "--mount", owner, "--label", "creator"))
	laptop.run(t, "mount", "--join", invitation, team)
	said, _ = wait()
	wantText(t, said, `"creator-2"`)
	if keySlots(t, h, owner)["creator-2"].Recipient == removed {
		t.Error("the removed key is back")
	}
	laptop.run(t, "umount", team)
}

// TestInviteJoinedMachine invites a machine that has a certificate and no key, as a server has.
func TestInviteJoinedMachine(t *testing.T) {
	h := newHome(t)
	owner, point := h.mount(t, "owner"), h.path("@/server")
	must(t, os.Mkdir(point, 0o755))
	h.refused(t, 1, "mount", "--join", h.run(t, "token", "create"), "--state-dir", "@/k", point)
	invitation, wait := harness.StartInviter(t, h.command("key", "invite", "--mount", owner))
	h.run(t, "mount", "--if-new", "--join", invitation, "--state-dir", "@/k", point)
	if said, err := wait(); err != nil || h.run(t, "token", "list") != "" {
		t.Errorf("the unused token is still valid, or the inviter has failed: %s", said)
	}
	h.run(t, "umount", point)
}

// answerWithoutSecret answers as a master could, which knows the token and not the secret.
func answerWithoutSecret(t *testing.T, h *home, invitation string) {
	i, err := pki.ParseInvitation(invitation)
	must(t, err)
	identity, err := pki.Load(onlyMatch(t, h.path("@/keys/*")))
	must(t, err)
	key, err := keys.NewIdentity()
	must(t, err)
	conn, err := client.Network{}.DialMaster(i.Token.Masters[0], identity)
	must(t, err)
	defer conn.Close()
	g := &wire.Guest{Recipient: key.Recipient(), Member: key.MemberKey(), Host: "intruder"}
	g.Proof = pki.Invitation{Token: i.Token}.ProveGuest(g.Recipient, g.Member, g.Host)
	_, err = wire.NewAdminClient(conn).AnswerInvitation(t.Context(),
		&wire.GuestRequest{Secret: i.Token.Secret[:], Guest: g})
	must(t, err)
}

func wantText(t *testing.T, said, want string) {
	t.Helper()
	if !strings.Contains(said, want) {
		t.Errorf("lcfs says %q, want %q in it", said, want)
	}
}

// TestMistypedKey mistypes a member key before the right one works, and afterwards.
func TestMistypedKey(t *testing.T) {
	h := newHome(t)
	owner, point := h.mount(t, "owner"), h.path("@/laptop")
	must(t, os.Mkdir(point, 0o755))
	said := h.refused(t, 1, "mount", "--join", h.run(t, "token", "create", "--role", "client"), "--state-dir", "@/k", point)
	key := strings.Fields(regexp.MustCompile(`age1\w+ \w+`).FindString(said))
	mount := []string{"mount", "--master", h.master(t), "--state-dir", "@/k", point}
	wrong := []string{"key", "add", "--mount", owner, "--label", "laptop", "--read-only", key[0], key[1][1:] + "0"}
	h.run(t, wrong...)
	wantText(t, h.refused(t, 1, mount...), "lcfs key add "+key[0]+" "+key[1])
	h.run(t, "key", "add", "--mount", owner, key[0], key[1])
	h.run(t, mount...)
	wantText(t, h.refused(t, 1, wrong...), "mistyped")
	if s := keySlots(t, h, owner)["laptop"]; s.Member != key[1] || !s.ReadOnly {
		t.Errorf("the laptop has %+v", s)
	}
	h.run(t, "umount", point)
}

func TestTokenList(t *testing.T) {
	h := newHome(t)
	h.mount(t, "owner")
	var shared struct{ Token, ID string }
	must(t, json.Unmarshal([]byte(h.run(t, "token", "create", "--uses", "3", "--json")), &shared))
	single := h.run(t, "token", "create", "--role", "master")
	use := h.command("key", "create", "@/other")
	use.Stdin = strings.NewReader(shared.Token)
	harness.Text(t, use)
	h.run(t, "token", "revoke", single)
	h.refused(t, 1, "token", "revoke", single)
	if rows := strings.Split(h.run(t, "token", "list"), "\n"); len(rows) != 2 ||
		!strings.HasPrefix(rows[1], shared.ID+"  machine  2 ") {
		t.Errorf("the list is %q", rows)
	}
	h.run(t, "token", "revoke", shared.ID)
	wantText(t, h.run(t, "token", "list", "--json"), "[]")
}
