package master

import (
	"strings"
	"testing"

	"lcfs/master/internal/state"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// setRight has the volume's creator change a member's right over projects.
func (f projectMount) setRight(k *keys.Keyring, member *keys.Identity, right uint8) *keys.Keyring {
	f.t.Helper()
	k, err := k.SetProjectRight(f.id, right, "", member.Recipient(), member.MemberKey())
	if err != nil {
		f.t.Fatal(err)
	}
	f.must(putKeyring(k))
	return k
}

// TestOwnProjects has a member with keys.RightOwnProjects try its own projects and all others.
func TestOwnProjects(t *testing.T) { inVirtualTime(t, testOwnProjects) }

func testOwnProjects(t *testing.T) {
	m, k, owner := startWithVolume(t)
	member, k := inviteMember(t, m, k, owner)
	end := &wire.Command{Body: &wire.Command_EndSession{EndSession: &wire.EndSession{}}}
	first := newProjectMount(t, m, owner)
	k = first.setRight(k, member, keys.RightOwnProjects)
	first.must(end)
	create := func(by *keys.Identity, in lcfs.Ino) (id uint64, top lcfs.Ino) {
		f := newProjectMount(t, m, by)
		defer f.must(end) // a fake mount returns no lease
		return f.project(in, 10)
	}
	foreign, top := create(owner, lcfs.RootIno)
	own, ownTop := create(member, top)
	inner, _ := create(owner, ownTop)
	boss, guest := newProjectMount(t, m, owner), newProjectMount(t, m, member)
	try := func(f projectMount, what string, id uint64, want lcfs.Kind) {
		t.Helper()
		for _, c := range []*wire.Command{setProjectCommand(&wire.SetProject{Project: id}), deleteProjectCommand(id)} {
			d := f.do(c)
			if d.Kind != uint32(want) || want == lcfs.NotPermitted && !strings.Contains(d.Error, "key add --projects") {
				t.Errorf("%s, %T: %v, want %v", what, c.Body, d, want)
			}
		}
	}
	const nobodys = 77
	if _, err := m.leading.Load().settle(&state.SessionCommand{SID: boss.sid, Seq: boss.seq + 1, Acked: boss.seq,
		Body: &state.CreateProject{ID: nobodys}}); err != nil {
		t.Fatal(err)
	}
	boss.seq++
	try(guest, "the project around its own", foreign, lcfs.NotPermitted)
	try(guest, "a project inside its own", inner, lcfs.NotPermitted)
	try(guest, "an unclaimed number", boss.must(createProjectCommand()).First, lcfs.NotPermitted)
	try(guest, "a project without a creator", nobodys, lcfs.NotPermitted)
	try(guest, "the volume", 0, lcfs.NotFound)
	try(guest, "an unknown number", 78, lcfs.NotFound)
	try(guest, "its own unclaimed number", guest.must(createProjectCommand()).First, 0)
	try(boss, "a project of the member", guest.must(createProjectCommand()).First, 0)

	// A repeated command skips the check, so its number must not carry another command.
	unclaimed := guest.must(createProjectCommand()).First
	deletion := deleteProjectCommand(unclaimed)
	guest.must(deletion)
	if d := guest.repeat(deletion); d.Kind != 0 {
		t.Errorf("the repeated deletion: %v", d)
	}
	other := deleteProjectCommand(foreign)
	other.Seq = deletion.Seq
	if d := guest.repeat(other); d.Kind == 0 || len(boss.list()) != 3 {
		t.Errorf("another command under an answered number: %v, %v", d, boss.list())
	}

	k, err := k.Rotate(owner)
	if err != nil {
		t.Fatal(err)
	}
	boss.must(putKeyring(k))
	later := newProjectMount(t, m, member)
	try(later, "after a rotation, a foreign project", foreign, lcfs.NotPermitted)
	try(later, "after a rotation, its own project", own, 0)
	try(later, "its deleted project", own, lcfs.NotFound)
	last := later.must(createProjectCommand()).First
	boss.setRight(k, member, 0)
	try(later, "without the right, its own project", last, lcfs.NotPermitted)
}
