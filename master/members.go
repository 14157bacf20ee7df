package master

import (
	"time"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const membersEvery = 5 * time.Second

// register records the address and the raft name of a master. reconcileMembers then makes the
// master a voter, which takes a while.
func (l *leader) register(id lcfs.ServerID, r *wire.EnrolRequest) error {
	row, ok := l.m.self.Server(id)
	if !ok || row.State == state.ServerLeft || id == l.term.ID {
		return lcfs.Errorf("register master", lcfs.Unauthenticated, "%s is not a member any more", id)
	}
	l.term.NoteHost(id, r.Host)
	want := row
	want.State, want.Addr, want.RaftID = state.ServerAlive, state.Text(r.Addr), state.Text(r.RaftId)
	if want != row {
		if _, err := l.term.Propose(&state.PutServer{Server: want}); err != nil {
			return err
		}
		if want.Addr != row.Addr {
			l.tellMasters()
		}
	}
	l.wakeMembers()
	return nil
}

// wakeMembers has reconcileMembers run now.
func (l *leader) wakeMembers() {
	select {
	case l.newMaster <- struct{}{}:
	default:
	}
}

// reconcileMembers makes raft's members match the state, one master at a time, until the term ends.
// It adds the masters that have registered, and removes the masters that have left if a drain could
// not.
func (l *leader) reconcileMembers() {
	self := l.m.self
	for {
		for _, s := range self.Servers() {
			switch {
			case s.Role != lcfs.RoleMaster:
			case s.State == state.ServerLeft && self.IsMember(s.ID):
				l.removeMember(s.ID)
			case s.State == state.ServerAlive && s.RaftID != "" && !self.Votes(s.RaftID):
				l.addVoter(s)
			}
		}
		select {
		case <-l.term.Done():
			return
		case <-l.newMaster:
		case <-time.After(membersEvery):
		}
	}
}

func (l *leader) addVoter(s state.Server) {
	wanted := func() bool {
		now, _ := l.m.self.Server(s.ID)
		return now.State == state.ServerAlive && now.RaftID == s.RaftID
	}
	if err := l.term.Node.Add(l.term.Context(), s.RaftID, wanted); err != nil {
		l.log.Warn("master not added yet", "server", s.ID, "err", err)
		return
	}
	l.log.Info("master votes", "server", s.ID)
	l.tellMasters()
}

func (l *leader) removeMember(id lcfs.ServerID) {
	err := l.admin.CheckMajority(l.term.Context(), id)
	if err == nil {
		err = l.term.Node.Remove(l.term.Context(), id)
	}
	if err != nil {
		l.log.Warn("master not removed yet", "server", id, "err", err)
	}
}
