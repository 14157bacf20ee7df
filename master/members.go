package master

import (
	"slices"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

const membersEvery = 5 * time.Second

// registerMaster records the address and the raft name of a master. reconcileMembers then makes the
// master a voter, which takes a while.
func (l *leader) registerMaster(id lcfs.ServerID, r *wire.EnrolRequest) error {
	row, ok := l.m.self.Server(id)
	if !ok || row.State == state.ServerLeft || id == l.term.ID {
		return lcfs.Errorf("register master", lcfs.Unauthenticated, "%s is not a member any more", id)
	}
	l.term.NoteHost(id, r.Host)
	want := row
	want.State, want.Addr, want.RaftID = state.ServerAlive, state.CleanText(r.Addr), state.CleanText(r.RaftId)
	if want != row {
		if _, err := l.term.Propose(&state.PutServer{Server: want}); err != nil {
			return err
		}
		if want.Addr != row.Addr {
			l.announceMasters()
		}
	}
	l.wakeMemberReconciler()
	wait.Wake(l.reporter.MasterStarts)
	return nil
}

// wakeMemberReconciler has reconcileMembers run now.
func (l *leader) wakeMemberReconciler() { wait.Wake(l.newMaster) }

// reconcileMembers makes raft's members match the state, until the term ends. It adds the masters
// that have registered, and removes the masters that have left if a drain could not.
func (l *leader) reconcileMembers() {
	self := l.m.self
	for {
		var joining []state.Server
		for _, s := range self.Servers() {
			switch {
			case s.Role != lcfs.RoleMaster:
			case s.State == state.ServerLeft && self.IsMember(s.ID):
				l.removeMember(s.ID)
			case s.State == state.ServerAlive && s.RaftID != "" && !self.Votes(s.RaftID):
				joining = append(joining, s)
			}
		}
		l.admitMasters(joining)
		select {
		case <-l.term.Done():
			return
		case <-l.newMaster:
		case <-l.term.Loops().After(membersEvery):
		}
	}
}

// admitMasters gives votes to the masters that have registered. A master that awaits a third gets
// its vote together with another one, and only follows until then.
func (l *leader) admitMasters(joining []state.Server) {
	self := l.m.self
	awaits := func(s state.Server) bool { return self.AwaitsThird(s.ID) }
	if len(joining) > 1 && slices.ContainsFunc(joining[:2], awaits) && l.addVoters(joining[:2]...) {
		joining = joining[2:]
	}
	for _, s := range joining {
		if !awaits(s) {
			l.addVoters(s)
		} else if err := l.term.Node.Follow(s.RaftID, l.newUnchangedCheck(s)); err != nil {
			l.log.Warn("master not added yet", "server", s.ID, "err", err)
		}
	}
}

// newUnchangedCheck returns a check that none of the masters has left or got another directory.
func (l *leader) newUnchangedCheck(masters ...state.Server) func() bool {
	return func() bool {
		return !slices.ContainsFunc(masters, func(s state.Server) bool {
			now, _ := l.m.self.Server(s.ID)
			return now.State != state.ServerAlive || now.RaftID != s.RaftID
		})
	}
}

// addVoters gives the masters their votes once all of them keep up, and reports whether they vote.
func (l *leader) addVoters(masters ...state.Server) bool {
	var peers []string
	var ids []lcfs.ServerID
	for _, s := range masters {
		peers, ids = append(peers, s.RaftID), append(ids, s.ID)
	}
	if err := l.term.Node.AddTogether(l.term.Context(), peers, l.newUnchangedCheck(masters...)); err != nil {
		l.log.Warn("master not added yet", "server", status.JoinIDs(ids), "err", err)
		return false
	}
	l.log.Info("master votes", "server", status.JoinIDs(ids))
	l.announceMasters()
	return true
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
