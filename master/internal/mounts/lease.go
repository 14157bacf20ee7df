package mounts

import (
	"slices"
	"time"

	"lcfs/master/internal/sessions"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

// sendLeaseActions sends lease decisions to mounts, and decisions on turns to their requests. It
// follows each change of the table, and so also advances the queues. The caller holds all.mu, so a
// recall cannot overtake its grant.
func (all *Mounts) sendLeaseActions(actions []sessions.Action) {
	for _, a := range append(actions, all.table.AdvanceQueues(time.Now())...) {
		t := all.byID[a.SID]
		dirs := inosToWire(a.Dirs)
		if a.Number != 0 { // a number marks the lease on the whole volume
			dirs = nil
		}
		switch {
		case a.Kind == sessions.BeginTurn:
			all.turns[a.Turn] <- a.Length
		case a.Kind == sessions.TurnOver:
			close(all.turns[a.Turn])
			delete(all.turns, a.Turn)
		case t == nil:
		case a.Kind == sessions.Grant:
			t.out.push(&wire.Down{Body: &wire.Down_Grant{Grant: &wire.Grant{Number: a.Number, Dirs: dirs,
				Write: a.Write && a.Number == 0, Disputed: a.Disputed, Open: inosToWire(a.Open)}}})
			t.grants.Add(1)
		case a.Kind == sessions.Recall:
			t.out.push(&wire.Down{Body: &wire.Down_Recall{Recall: &wire.Recall{Number: a.Number, Dirs: dirs,
				HoldMicros: uint32(a.Length.Microseconds())}}})
		}
	}
}

func inosToWire(inos []lcfs.Ino) []uint64 {
	out := make([]uint64, len(inos))
	for i, ino := range inos {
		out[i] = uint64(ino)
	}
	return out
}

func inosFromWire(list []uint64) []lcfs.Ino {
	out := make([]lcfs.Ino, len(list))
	for i, n := range list {
		out[i] = lcfs.Ino(n)
	}
	return out
}

// claimedLeases returns the directory leases that a hello claims. If the session slept, its read
// leases have ended and are left out.
func claimedLeases(h *wire.Hello, slept bool) []sessions.Lease {
	returning := make(map[uint64]bool, len(h.Owed))
	for _, ino := range h.Owed {
		returning[ino] = true
	}
	out := make([]sessions.Lease, 0, len(h.Read)+len(h.Write))
	for _, ino := range h.Read {
		if slept {
			break
		}
		out = append(out, sessions.Lease{Dir: lcfs.Ino(ino), Returning: returning[ino]})
	}
	for _, ino := range h.Write {
		out = append(out, sessions.Lease{Dir: lcfs.Ino(ino), Write: true, Returning: returning[ino]})
	}
	return out
}

// MaxNamed is the most inodes in one list of a message. It equals Linux's default limit on the open
// files of a program.
const MaxNamed = 1 << 20

// refuseLongLists refuses a message with a list so long that handling it would block all other
// mounts.
func refuseLongLists(up *wire.Up) error {
	h, r := up.GetHello(), up.GetReturned()
	for _, list := range [][]uint64{h.GetOpen(), h.GetRead(), h.GetWrite(), h.GetOwed(), r.GetOpen(), r.GetDirs(),
		up.GetRelease().GetInodes()} {
		if len(list) > MaxNamed {
			return lcfs.Errorf("read message", lcfs.Limit, "%d inodes in one list, of at most %d", len(list), MaxNamed)
		}
	}
	return nil
}

// pairWithLeaseDirs pairs each inode with the directory whose lease covers it.
func (all *Mounts) pairWithLeaseDirs(inos []uint64) []sessions.Opened {
	out := make([]sessions.Opened, 0, len(inos))
	for page := range slices.Chunk(inos, term.PageSize) {
		all.view(func(v *state.View) {
			for _, ino := range page {
				n, _ := v.Inode(lcfs.Ino(ino))
				out = append(out, sessions.Opened{Ino: lcfs.Ino(ino), Dir: n.Home()})
			}
		})
	}
	return out
}

// dirSet is a set of directories in insertion order.
type dirSet struct {
	list []lcfs.Ino
	has  map[lcfs.Ino]bool
}

func (s *dirSet) add(ino lcfs.Ino) {
	if ino != 0 && !s.has[ino] {
		if s.has == nil {
			s.has = map[lcfs.Ino]bool{}
		}
		s.has[ino] = true
		s.list = append(s.list, ino)
	}
}

// leaseDirsOf returns the directories whose leases cover the changes of a commit.
func leaseDirsOf(c *meta.Commit) []lcfs.Ino {
	var s dirSet
	for i := range c.Inodes {
		s.add(c.Inodes[i].Home())
	}
	return s.list
}

// beginGetAccess begins the access of a Get, see sessions.Table.BeginAccess. It returns nil if the
// Get has to wait for leases.
func (t *mountStream) beginGetAccess(g *wire.Get, dirs []lcfs.Ino) *sessions.Access {
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	now, table := time.Now(), t.all.table
	if g.IfFree {
		return t.beginFreeAccess(now, dirs)
	}
	begin := table.BeginAccess
	if g.Upkeep {
		if t.all.hasSleepingWriter(now, dirs) {
			return nil
		}
		begin = table.BeginPatientAccess
	}
	access, actions := begin(now, t.sid, g.Alone, dirs)
	if access != nil {
		actions = append(actions, table.GiveLeases(now, access)...)
	}
	t.all.sendLeaseActions(actions)
	return access
}

// hasSleepingWriter reports whether a silent session has a write lease on one of dirs. The caller
// holds all.mu.
func (all *Mounts) hasSleepingWriter(now time.Time, dirs []lcfs.Ino) bool {
	return slices.ContainsFunc(dirs, func(dir lcfs.Ino) bool { return all.table.Sleeps(now, dir) })
}

// beginCommitAccess begins the access of a commit. It returns nil if a lease or a turn of another
// session is in the way. Its recalls have no deadline: the mount follows a refused commit with a
// Get, which says whether a program waits.
func (t *mountStream) beginCommitAccess(c *meta.Commit, command *wire.Command) *sessions.Access {
	dirs, made := leaseDirsOf(c), inosFromWire(command.Keep)
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	access, actions := t.all.table.BeginCommit(time.Now(), t.sid, command.Seq, c, dirs)
	if access != nil {
		if command.Series {
			access.ContinueSeries()
		}
		t.all.table.GrantNewDirs(t.sid, made)
	}
	t.all.sendLeaseActions(actions)
	return access
}

// endAccess ends an access that beginCommitAccess began. done says whether the request took effect.
func (t *mountStream) endAccess(v *sessions.Access, done bool) {
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	t.all.sendLeaseActions(t.all.table.EndAccess(time.Now(), v, done))
}
