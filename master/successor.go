package master

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"lcfs/internal/status"
	"lcfs/master/internal/admin"
	"lcfs/master/internal/datadir"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

// A restore makes a master beside the old ones, which may start again with a majority of their
// own. The restored master becomes their successor when its first chunkserver attaches; until then
// it may be a trial or a mistake. Restores are ordered by their times (state.Lineage). Incarnations
// play no part in that order, because leaders also begin them by themselves (rollback.go).
//
// Three rules keep the two sides apart:
//
//   - A master stops for good if a successor answers at the address of one of its masters. It asks
//     before each of its terms, and each second while it leads or knows no leader. Only an answer
//     under a master's certificate counts, and no call. So a member cannot stop a master, and
//     neither can a trial at another address.
//   - A leader refuses a mount or chunkserver that has worked with a successor.
//   - A restored master refuses all chunkservers while the old masters answer that they work, and
//     so becomes no successor. Once it has heard of their leader, only a new restore ends that
//     refusal. At the address of an old master it also refuses mounts, which come there unasked.
//     successor_members.go has both refusals.
//
// A replaced master counts the commits that its log has beyond the backup, and names them in its
// status and in its mark, where 'lcfs cluster leave' finds them (successor_changes.go). If there is
// no mark, that command asks the successor whether a restore has taken the master out.
//
// The failures:
//
//   - The line is down, or the successor is. Both sides then write, until the old masters get an
//     answer. Their directories and their chunkservers keep these changes.
//   - An answer is lost or late. The next question follows; a succession is never taken back.
//   - The successor is down at a later start. The file datadir.ReplacedFile stops the master then.
//     If the power fails before that file is written, the master asks again.
//   - The restored master restarts, or another master of its side leads. The state has the record
//     of the old leader. If the power fails before that record, no member was served meanwhile.
//   - The old masters have lost their majority, and raft still names their leader. An old master
//     reports a leader only after a new heartbeat. Without one, it counts as working for a limited
//     time, which covers an election.
//   - The old masters have 0.6. They report no leader, and answer only a master at one of their
//     addresses. Their silence then frees the restored master.
//   - Two masters are restored from one backup. They do not know each other, so neither stops, but
//     a chunkserver that has obeyed the later one stays with it.

const successorEvery = time.Second

// successorCheck finds out whether a restore has replaced this master.
type successorCheck struct {
	m     *Master
	found atomic.Pointer[replacement]
	end   func() // ends the run; set before the master serves
}

// replacement is the content of the file datadir.ReplacedFile, which has a line for each text.
type replacement struct {
	successor string
	changes   string // those that it lacks; "" if there are none, or if 0.6 has made the file

	backupIndex uint64 // see local.Successor; not in the file
}

// readMark reports whether an earlier run has found a successor.
func (s *successorCheck) readMark() (isReplaced bool, err error) {
	text, err := s.m.self.Dir.Read(datadir.ReplacedFile)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, lcfs.E("start master", lcfs.KindOf(err), err)
	}
	successor, changes, _ := strings.Cut(strings.TrimSpace(string(text)), "\n")
	s.found.Store(&replacement{successor: state.CleanText(successor), changes: state.CleanText(changes)})
	return true, nil
}

func (s *successorCheck) writeMark(r *replacement) {
	text := strings.TrimSpace(r.successor+"\n"+r.changes) + "\n"
	if err := s.m.self.Dir.Write(datadir.ReplacedFile, []byte(text)); err != nil {
		s.m.log.Error("this master cannot record that it was replaced: do not start it again", "err", err)
	}
}

// watch asks for a successor until ctx ends. A follower leaves that to its leader.
func (s *successorCheck) watch(ctx context.Context) {
	for !s.m.cfg.Private {
		if leader, leads, _ := s.m.self.Node.Leader(); leads || leader == "" {
			s.askOtherMasters(ctx)
		}
		if wait.Sleep(ctx, successorEvery) != nil {
			return
		}
	}
}

// askOtherMasters looks for the masters before and after this one.
func (s *successorCheck) askOtherMasters(ctx context.Context) {
	s.stopIfReplaced(ctx)
	s.m.self.AskForPredecessor(ctx)
	if l := s.m.leading.Load(); l != nil {
		l.recordPredecessor()
	}
}

// stopIfReplaced asks for a successor, and ends the run if one answers.
func (s *successorCheck) stopIfReplaced(ctx context.Context) {
	next := s.m.self.FindSuccessor(ctx)
	if next == nil {
		return
	}
	r := &replacement{backupIndex: next.BackupIndex, changes: lateChanges{isIncomplete: true}.describe(),
		successor: fmt.Sprintf("%s at %s, which was restored on %s", next.ID, next.Addr, formatTime(next.Restored))}
	isFirst := s.found.CompareAndSwap(nil, r)
	s.end()
	if isFirst {
		s.writeMark(r)
	}
}

// recordLateChanges completes the mark. Call it when the master confirms no more changes.
func (s *successorCheck) recordLateChanges() {
	r := *s.found.Load()
	r.changes = countLateChanges(s.m.self.Node, r.backupIndex).describe()
	s.found.Store(&r)
	s.writeMark(&r)
}

func formatTime(unixNano int64) string {
	return time.Unix(0, unixNano).Format("2006-01-02 15:04:05 MST")
}

// keepReportingSuccessor tells the operator what has happened, until ctx ends. Call it after the
// run has ended. An exit would only make the service manager start the master again.
func (s *successorCheck) keepReportingSuccessor(ctx context.Context) error {
	m, found := s.m, s.found.Load()
	replaced := &admin.Replaced{Reason: status.Reason{Health: status.Unavailable, Server: m.self.ID,
		What: fmt.Sprintf("%s has stopped, as it was replaced by %s", m.self.ID, found.successor),
		Remedy: fmt.Sprintf("keep %s, which may have changes that its successor lacks, and "+
			"see 'The main site comes back' in docs/reference/second-site.md", m.self.Dir.Path)}}
	if found.changes != "" {
		replaced.Reason.What += fmt.Sprintf("; %s %s", m.self.ID, found.changes)
		replaced.Reason.Remedy = fmt.Sprintf("keep %s and the disks of this site's chunkservers, and "+
			"see 'Save its last changes' in docs/reference/second-site.md", m.self.Dir.Path)
	}
	m.log.Error(replaced.Reason.What + "; " + replaced.Reason.Remedy)
	socket, err := admin.ListenLocal(m.self)
	if err != nil {
		return err
	}
	if m.cfg.KeptOut != nil {
		m.cfg.KeptOut(replaced.Refusal())
	}
	if socket != nil {
		console := grpc.NewServer(append(serverOptions(), replaced.ServerOptions()...)...)
		wire.RegisterAdminServer(console, replaced)
		defer console.Stop()
		context.AfterFunc(ctx, console.Stop)
		_ = console.Serve(socket)
	}
	<-ctx.Done()
	return nil
}
