package master

import (
	"testing"

	"lcfs/master/internal/state"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// useUpProjects creates n projects in the name of a key, without the leader's checks.
func (f projectMount) useUpProjects(m *Master, n lcfs.ProjectID, creator [32]byte) {
	var waits []func() error
	for id := range n {
		f.seq++
		waits = append(waits, m.leading.Load().term.Submit(&state.SessionCommand{SID: f.sid, Seq: f.seq,
			Acked: f.seq - 1, Body: &state.CreateProject{ID: id + 1, Creator: creator}}))
	}
	for _, wait := range waits {
		if err := wait(); err != nil {
			f.t.Fatal(err)
		}
	}
}

// TestShareOfProjects: a key with --projects=own gets four fifths of the projects that are left.
func TestShareOfProjects(t *testing.T) { inVirtualTime(t, testShareOfProjects) }

func testShareOfProjects(t *testing.T) {
	const left, share = 50, 40
	m, k, owner := startWithVolume(t)
	member, k := inviteMember(t, m, k, owner)
	boss := newProjectMount(t, m, owner)
	boss.setRight(k, member, keys.RightOwnProjects)
	boss.must(createProjectCommand())
	boss.useUpProjects(m, lcfs.MaxProjects-left-1, [32]byte{})
	guest := newProjectMount(t, m, member)
	var last *wire.Command
	for range share / 2 {
		guest.must(createProjectCommand())
	}
	made, acked := share/2, guest.seq
	for range left { // all at once
		guest.seq++
		c := createProjectCommand()
		c.Seq, c.Acked = guest.seq, acked
		guest.say(&wire.Up{Body: &wire.Up_Command{Command: c}})
	}
	var numbers []uint64
	for range left {
		if d := guest.next(); d.Kind == 0 {
			numbers = append(numbers, d.GetResult().GetFirst())
		}
	}
	if made+len(numbers) > share {
		t.Fatalf("the key has got %d projects", made+len(numbers))
	}
	for _, id := range numbers {
		guest.must(deleteProjectCommand(id))
	}
	for range share - made {
		last = createProjectCommand()
		guest.must(last)
	}
	again := guest.repeat(last)
	if d := guest.do(createProjectCommand()); lcfs.Kind(d.Kind) != lcfs.Limit || again.Kind != 0 {
		t.Errorf("the last project of the share again: %v; one more: %v", again, d)
	}
	guest.must(deleteProjectCommand(again.GetResult().GetFirst()))
	guest.must(createProjectCommand())
	for range left - share {
		boss.must(createProjectCommand())
	}
}
