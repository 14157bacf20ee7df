package report

import (
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/internal/clustersetting"
	"lcfs/internal/status"
	"lcfs/master/internal/access"
	"lcfs/master/internal/capacity"
	"lcfs/master/internal/chunkservers"
	"lcfs/master/internal/events"
	"lcfs/master/internal/local"
	"lcfs/master/internal/mounts"
	"lcfs/master/internal/replicas"
	"lcfs/master/internal/snapshots"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const (
	askEvery   = 10 * time.Second // the leader asks the other masters for their condition
	yieldedFor = 24 * time.Hour   // the status counts snapshots that were deleted early
	cacheWait  = time.Second      // for a fresh status, which needs answers of other masters
	cacheAge   = time.Minute      // after which a cached status is useless
)

// Reporter gathers the condition of the cluster during one term of the leader. It is safe for
// concurrent use once its fields are set.
type Reporter struct {
	Term      *term.Term
	Self      *local.Master
	Mounts    *mounts.Volumes
	Servers   *chunkservers.Servers
	Replicas  *replicas.Manager
	Snapshots *snapshots.Manager
	Capacity  *capacity.Guard
	Rollback  Rollback
	// Certificate describes the certificates of a connected member.
	Certificate func(role lcfs.Role, id string) status.Certificate
	// Settings returns the cluster's settings by name.
	Settings func() map[string]string
	// MasterStarts makes the Reporter ask the other masters at once: one may have a new version.
	MasterStarts chan struct{}

	answers  atomic.Pointer[map[lcfs.ServerID]*wire.UnderstandsReply] // the last of each other master
	cache    statusCache
	forecast forecast
	filling  fillingMemory
	notes    noteBoard
}

// Rollback knows whether the masters have gone back to an earlier state.
type Rollback interface {
	// Lost returns the period whose changes this leader found missing, or nil.
	Lost() *events.Lost
	// Reasons tells the operator about changes that are lost or may be lost.
	Reasons() []status.Reason
}

// Start asks the other masters for their condition until the term ends.
func (r *Reporter) Start() { r.Term.Go(r.askMasters) }

func (r *Reporter) askMasters() {
	known := map[lcfs.ServerID]*wire.UnderstandsReply{}
	for {
		var latest int64
		for _, s := range r.Self.Servers() {
			if s.Role != lcfs.RoleMaster || s.State != state.ServerAlive || s.ID == r.Self.ID {
				continue
			}
			if answer, err := r.Self.Ask(r.Term.Context(), s.ID); err == nil { // a dead master keeps its last answer
				known[s.ID], latest = answer, max(latest, answer.Now)
				r.Term.NoteHost(s.ID, answer.Host)
				r.Capacity.NoteAnswer(s.ID, answer)
			}
		}
		r.Term.NoteClocks(latest)
		now := maps.Clone(known)
		r.answers.Store(&now)
		select {
		case <-r.Term.Loops().After(askEvery):
		case <-r.MasterStarts:
		case <-r.Term.Done():
			return
		}
	}
}

// Status returns the present condition of the cluster. It waits up to half a second for masters
// that do not answer.
func (r *Reporter) Status() *status.Cluster {
	all := r.listMounts()
	mountsOf := status.GroupMounts(all)
	s := r.statusWith(mountsOf[""], r.listProjects(), r.listVolumes())
	s.Mounts, s.Stored = all, r.Replicas.Stored()
	r.completeVolumes(s, mountsOf)
	s.PlanUpgrade(status.Installation{})
	return s
}

// statusWith is Status with given lists, since listing thousands of rows is the expensive part.
// The mounts count for the health, so they must be the first volume's.
func (r *Reporter) statusWith(mounts []status.Mount, projects []status.Project,
	volumes []status.Volume) *status.Cluster {
	s := status.New()
	s.Mounts, s.Projects, s.Volumes = mounts, projects, volumes
	var n state.Counters
	var saved int64
	var tally, raised state.Tally
	var rows []state.Server
	firstNew, now := r.findFirstNewChunks(), r.Term.Now()
	r.Term.View(func(v *state.View) {
		n, tally, rows, s.Snapshots = v.Counters(), v.ExpectedTally(firstNew), v.Servers(), sumSnapshots(v)
		saved, _ = v.SavedBytes()
		raised = v.CountRaised(now)
		s.ServerClients = access.ListServerClients(v)
		s.Offsite = ListDestinations(v, time.Now())
	})
	r.addServers(s, rows)
	r.carryOverClosedPorts(s)
	backlog := r.Replicas.Backlog()
	s.Backups.LostChunks = backlog.Fileless.SubtractHeld(&tally)
	s.Chunks = countChunks(&tally, r.Term.Cluster().Settings.Replicas)
	s.Chunks.Damaged, s.Chunks.Raised = uint64(r.Replicas.Damaged()), limitRaised(&raised, &tally)
	s.Coding = r.Replicas.Coding()
	r.addRepair(s, backlog)
	r.Self.NameServers(s, r.Term.Hosts())
	r.addMastersPlaces(s)
	s.Space = r.Replicas.Space()
	n.Live += saved
	for _, v := range s.Volumes {
		saved -= v.Saved
		n.Inodes, n.Live = n.Inodes-min(n.Inodes, uint64(v.Files.Used)), n.Live-v.Bytes.Used
		n.Orphans = 0 // they may be that volume's
	}
	if s.IsLocal = r.Self.Private; n.Inodes > 0 {
		s.Contents = &status.Contents{Files: n.Inodes - min(n.Inodes, n.Orphans+1), Bytes: uint64(max(n.Live, 0)),
			Saved: max(saved, 0)}
	}
	s.KeyRenewal = r.Mounts.Of(lcfs.FirstVolume).KeyRenewal(n.Inodes)
	s.Snapshots.Yielded, s.Zones, s.Watchers = r.countYieldedSnapshots(), r.Replicas.Zones(), r.listWatchers(rows)
	d := diagnosis{Cluster: s, backlog: backlog, fullOn: r.forecast.get(r.Term, &s.Coding),
		replacing: r.Term.Secrets().Replacing(), rollback: r.Rollback.Reasons(), firstRoom: r.addFirstRoom(s),
		minReplicas: int(r.Term.Cluster().Settings.MinReplicas), commandToLower: r.Replicas.CommandToLower,
		wasFilling: &r.filling, self: r.Self.ID, termAge: now.Sub(r.Term.Began), raised: raised}
	d.hasGoneBack, d.hasPredecessor = r.Term.Cluster().Incarnation > 1, r.Self.Predecessor().Addr != ""
	stored, _ := r.Term.State.Size()
	d.firstRoom = append(d.firstRoom, checkCeiling(stored, r.Capacity.Ceiling())...)
	r.Term.View(func(v *state.View) {
		d.acceptsTwo = v.Setting(clustersetting.TwoMasters) == "accept"
		d.idleProtection = findIdleProtection(v)
		s.Snapshots.RecentYield = r.Snapshots.IsCrowded() && v.RecentToKeep() > 0 && !v.Schedule().IsOff()
	})
	s.Snapshots.ShortOfSpace = s.Snapshots.Protected > 0 && r.Replicas.LowOnSpace()
	if _, restored := r.Snapshots.CountYielding(); restored > 0 && r.Replicas.LowOnSpace() {
		d.restoredAtRisk = restored
	}
	s.Snapshots.Garbage, s.Snapshots.RecentGarbage = r.Replicas.Waiting(), r.Replicas.RecentGarbage()
	d.backups, d.damagedSnapshots = r.describeBackups(&s.Backups), r.Replicas.DamagedSnapshots()
	s.Health, s.Reasons = d.judgeHealth()
	hideUnconfirmedCounts(s)
	return s
}

// findFirstNewChunks returns FirstNew of each chunkserver that is here.
func (r *Reporter) findFirstNewChunks() map[lcfs.ServerID]lcfs.ChunkID {
	firstNew := map[lcfs.ServerID]lcfs.ChunkID{}
	for id, server := range r.Servers.ListServers() {
		if server.Here {
			firstNew[id] = server.FirstNew
		}
	}
	return firstNew
}

// countYieldedSnapshots counts the snapshots that have lately gone early. Of an earlier leader's,
// the events tell only the last one.
func (r *Reporter) countYieldedSnapshots() (n int) {
	if y := r.Snapshots.Yielded(); time.Since(y.Last) < yieldedFor {
		return y.Count
	}
	r.Term.View(func(v *state.View) {
		if time.Since(events.FindLastYield(v)).Abs() < yieldedFor {
			n = 1
		}
	})
	return n
}

func (r *Reporter) listMounts() []status.Mount {
	all := r.nameVolumesOf(r.Mounts.ListSessions())
	for i := range all {
		all[i].Certificate = r.Certificate(lcfs.RoleClient, all[i].Client)
	}
	return all
}

func (r *Reporter) addServers(s *status.Cluster, rows []state.Server) {
	s.Masters = r.Self.ProbeMasters(r.Term.Context(), r.Self.ID, rows)
	if answers := r.answers.Load(); answers != nil {
		for i := range s.Masters {
			if m := &s.Masters[i]; m.ID != r.Self.ID {
				local.ReadAnswer(m, (*answers)[m.ID])
			}
		}
	}
	s.Chunkservers = chunkservers.Describe(rows, r.Servers.ListServers(), r.Replicas.Draining())
	r.Replicas.MarkFull(s.Chunkservers)
	for i := range s.Chunkservers {
		c := &s.Chunkservers[i]
		c.Certificate = r.Certificate(lcfs.RoleChunkserver, string(c.ID))
	}
	for _, row := range rows {
		switch {
		case row.State != state.ServerLeft || row.Role == lcfs.RoleChunkserver:
		case strings.HasPrefix(string(row.ID), access.ClientPrefix):
			s.ShutOut = append(s.ShutOut, row.ID)
		default:
			s.LeftMasters = append(s.LeftMasters, row.ID)
		}
	}
}

func countChunks(n *state.Tally, wanted uint8) status.Chunks {
	c := status.Chunks{ByReplicas: n.Chunks[:], Wanted: int(wanted)}
	for _, chunks := range n.Chunks {
		c.Total += chunks
	}
	c.UnderReplicated, _ = n.CountUneven(lcfs.MaxReplicas)
	c.Healthy = c.Total - c.UnderReplicated
	if n.ByWanted[wanted] != n.Chunks {
		for _, number := range n.WantedNumbers() {
			c.Groups = append(c.Groups, status.ChunkGroup{Wanted: number, ByReplicas: n.ByWanted[number][:]})
		}
	}
	return c
}

// limitRaised makes raised a part of all, which is an estimate just after a server's death. It
// returns the number of the raised chunks.
func limitRaised(raised, all *state.Tally) (sum uint64) {
	for wanted, levels := range all.ByWanted {
		for level, n := range levels {
			raised.ByWanted[wanted][level] = min(n, raised.ByWanted[wanted][level])
			sum += raised.ByWanted[wanted][level]
		}
	}
	return sum
}

func sumSnapshots(v *state.View) (s status.Snapshots) {
	s.Protected = len(snapshots.ListProtected(v))
	for _, row := range v.Snapshots() {
		s.Bytes += row.Bytes
		if row.Recent {
			s.RecentBytes += row.Bytes
		}
		switch {
		case row.Going:
		case row.Recent:
			s.Recent++
		case row.IsTemporary():
			s.Temporary++
		default:
			s.Total++
		}
	}
	s.Recent, s.RecentBytes = min(s.Recent, v.RecentToKeep()), max(0, min(s.RecentBytes, s.Bytes))
	return s
}

// statusCache has the last status, for callers that must not wait for the next one.
type statusCache struct {
	mu   sync.Mutex
	next chan struct{} // closed when the running refresh ends; nil: none runs
	last *status.Cluster
	at   time.Time // when the refresh that made last began
}

// cachedStatus returns the present status or, if that takes long, a recent one. It returns nil if
// it has no recent one.
func (r *Reporter) cachedStatus() *status.Cluster {
	g := &r.cache
	g.mu.Lock()
	if g.next == nil {
		next, began := make(chan struct{}), time.Now()
		g.next = next
		r.Term.Go(func() {
			s := r.Status()
			g.mu.Lock()
			defer g.mu.Unlock()
			g.last, g.at, g.next = s, began, nil
			close(next)
		})
	}
	next := g.next
	g.mu.Unlock()
	select {
	case <-next:
	case <-time.After(cacheWait):
	case <-r.Term.Done():
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if time.Since(g.at) > cacheAge {
		return nil
	}
	return g.last
}
