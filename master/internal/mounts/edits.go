package mounts

import (
	"slices"

	"lcfs/master/internal/state"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// nameMachines brings the labels of the volume's machines up to date, and names the connected ones.
func (all *Mounts) nameMachines() {
	k := all.ring.Load()
	for after, more := state.MachineID(0), k != nil; more; {
		var page []state.NameMachine
		all.view(func(v *state.View) { page, more = v.ListMachines(after) })
		for _, m := range page {
			after = state.MachineOf(m.Client)
			all.replaceMachineNames(m, withSlot(m, k, m.MemberKey))
		}
	}
	for _, t := range all.connectedStreams() {
		t.nameMachine()
	}
}

// withSlot returns m with a key and its label, or unchanged if the key has no slot.
func withSlot(m state.NameMachine, k *keys.Keyring, member [32]byte) state.NameMachine {
	if slot, ok := k.Member(member); ok {
		m.MemberKey, m.Label = member, state.CleanText(slot.Label)
	}
	return m
}

// nameMachine records the label and the host of the mount's machine in the log.
func (t *mountStream) nameMachine() {
	var own state.Session
	var old state.NameMachine
	var lives bool
	t.all.view(func(v *state.View) {
		own, lives = v.Session(t.sid)
		old, _ = v.MachineNames(state.MachineOf(t.client))
	})
	k := t.all.ring.Load()
	if k == nil || !lives {
		return
	}
	names := withSlot(old, k, t.memberKey)
	names.Client, names.Host = t.client, own.Host
	t.all.replaceMachineNames(old, names)
}

// replaceMachineNames does not wait. If it fails, the next hello or the next leader tries again.
func (all *Mounts) replaceMachineNames(old, names state.NameMachine) {
	if names == old {
		return
	}
	all.term.Go(func() {
		if _, err := all.term.Propose(&names); err != nil {
			all.log.Debug("a machine's names are not noted", "member", names.Client, "err", err)
		}
	})
}

// answerAboutEdits answers ListEdits, FindCreators or ListMachines. It recalls no lease.
func (t *mountStream) answerAboutEdits(up *wire.Up) {
	const op = "list edits"
	q, inodes := up.GetListEdits(), up.GetFindCreators().GetInodes()
	if n := len(q.GetOnly()) + len(inodes); n > state.MaxList {
		t.sendError(up.Id, lcfs.Errorf(op, lcfs.Limit, "%d inodes in one list, of at most %d", n, state.MaxList))
		return
	}
	if len(q.GetNamed()) > 0 {
		t.sendAfterKeyring(t.findNamings(up))
	} else {
		t.sendAfterKeyring(t.readAboutEdits(up))
	}
}

func (t *mountStream) readAboutEdits(up *wire.Up) *wire.Down {
	const op = "list edits"
	q, d := up.GetListEdits(), &wire.Down{Id: up.Id}
	t.all.view(func(v *state.View) {
		switch _, there := v.At(q.GetSince()); {
		case q.GetSince() != 0 && !there:
			d = errorMessage(up.Id, lcfs.Errorf(op, lcfs.Stale, "the snapshot has been deleted"))
		case q != nil:
			d.Body = &wire.Down_Edits{Edits: listEdits(v, q)}
		case up.GetFindCreators() != nil:
			d.Body = &wire.Down_Creators{Creators: findCreators(v, up.GetFindCreators().GetInodes())}
		default:
			d.Body = &wire.Down_Machines{Machines: listMachines(v, t.all.ring.Load(), up.GetListMachines().GetAfter())}
		}
	})
	return d
}

func listEdits(v *state.View, q *wire.ListEdits) *wire.Edits {
	only := inosFromWire(q.Only)
	slices.Sort(only)
	page := v.ListEdits(q.Since, q.Until, slices.Compact(only), q.After)
	r := &wire.Edits{Next: page.Next, First: v.EditsFrom(), Forgotten: map[uint64]int64{}}
	for machine, count := range page.Forgotten {
		r.Forgotten[uint64(machine)] = count
	}
	for _, w := range page.Writers {
		r.Writers = append(r.Writers,
			&wire.Writer{Machine: uint64(w.Machine), First: w.First, LastMinute: w.LastMinute})
	}
	for i := range page.Rows {
		row := &page.Rows[i]
		out := &wire.EditRow{Snapshot: row.Snapshot, Ino: uint64(row.Ino)}
		if row.Name != "" {
			out.Name, out.Fid, out.Domain = []byte(row.Name), row.FID[:], row.Domain
		}
		for _, e := range row.Edits {
			onlyTimes := e.Kind == state.EditTouch
			if onlyTimes { // the wire has no kind for it
				e.Kind = state.EditContent
			}
			out.Edits = append(out.Edits, &wire.Edit{Kind: uint32(e.Kind), Machine: uint64(e.Machine), Order: e.Order,
				Time: e.Time, Ino: uint64(e.Ino), IsDir: e.IsDir, OnlyTimes: onlyTimes})
		}
		r.Rows = append(r.Rows, out)
	}
	return r
}

func findCreators(v *state.View, inodes []uint64) *wire.Creators {
	r := &wire.Creators{}
	for _, ino := range inodes {
		r.Machines = append(r.Machines, uint64(v.CreatorOf(lcfs.Ino(ino))))
	}
	return r
}

func listMachines(v *state.View, k *keys.Keyring, after uint64) *wire.Machines {
	list, more := v.ListMachines(state.MachineID(after))
	r := &wire.Machines{More: more}
	for _, m := range list {
		out := &wire.Machine{Id: uint64(state.MachineOf(m.Client)), Label: m.Label, Host: m.Host}
		if m.MemberKey != [32]byte{} && k != nil {
			_, stays := k.Member(m.MemberKey)
			out.Member, out.Removed = m.MemberKey[:], !stays
		}
		r.Machines = append(r.Machines, out)
	}
	return r
}
