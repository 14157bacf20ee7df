package master

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"lcfs/master/internal/chunkservers"
	"lcfs/master/internal/consensus"
	"lcfs/master/internal/mounts"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

// status is what `lcfs status --json` prints. Other programs rely on the names.
type status struct {
	Health       string              `json:"health"`
	Masters      []masterStatus      `json:"masters"`
	Chunkservers []chunkserverStatus `json:"chunkservers"`
	Chunks       struct {
		// by the number of copies that can be read, from 0 on; the last also has those with more
		Copies          []uint64 `json:"by_copies"`
		Wanted          int      `json:"wanted_copies"`
		Total           uint64   `json:"total"`
		Healthy         uint64   `json:"healthy"`
		UnderReplicated uint64   `json:"under_replicated"`
		Damaged         uint64   `json:"damaged"`
	} `json:"chunks"`
	Recopies  copyStatus         `json:"recopies"`
	Balance   balanceStatus      `json:"balance"`
	Snapshots snapshotStatus     `json:"snapshots"`
	Sessions  []sessionStatus    `json:"sessions"`
	Renewal   *mounts.KeyRenewal `json:"key_renewal,omitempty"`
	Reasons   []reason           `json:"reasons"`
}

type masterStatus struct {
	ID     lcfs.ServerID `json:"id"`
	Addr   string        `json:"addr"`
	Leader bool          `json:"leader"`
	Alive  bool          `json:"alive"`
	Votes  bool          `json:"votes"` // false: it only follows, or has never run
	diskSpace
	partedStatus
	validity
}

// validity says until when somebody's certificate is good, as far as the leader has seen one.
type validity struct {
	Ends *time.Time `json:"certificate_ends,omitempty"`
	cert *x509.Certificate
	all  [][32]byte // fingerprints of each that he has shown since he came
}

func validityOf(cert *x509.Certificate, all [][32]byte) (v validity) {
	if cert != nil {
		v = validity{&cert.NotAfter, cert, all}
	}
	return v
}

// late reports whether it should have been renewed long ago.
func (v validity) late() bool { return v.cert != nil && pki.Late(v.cert, time.Now()) }

type chunkserverStatus struct {
	ID       lcfs.ServerID `json:"id"`
	State    string        `json:"state"`
	Addr     string        `json:"addr"`
	Zone     string        `json:"zone"`
	Chunks   uint64        `json:"chunks"`
	Used     uint64        `json:"used"`
	Capacity uint64        `json:"capacity"`
	Failed   uint32        `json:"failed_disks"` // nothing new is written to them
	// disks among these that may recover by themselves; "" = none
	Trouble string `json:"trouble"`
	// what these are; an older chunkserver does not say
	Sick []sickDisk `json:"sick_disks"`
	validity

	unused bool // it has joined and never served
}

type sickDisk struct {
	Dir    string `json:"dir"`
	Failed bool   `json:"failed"` // until somebody repairs it
	Why    string `json:"why"`
}

type sessionStatus struct {
	ID     string `json:"id"`
	Client string `json:"client"` // its name, for 'lcfs server remove'
	Mount  string `json:"mount"`
	Host   string `json:"host"`
	State  string `json:"state"`

	Volume   bool `json:"volume_lease"`    // nobody else works on the volume
	Leases   int  `json:"leases"`          // on directories
	Recalled int  `json:"recalled_leases"` // of them, which others wait for
	// batches of changes that the masters have not answered, as the mount said last
	Unsettled uint32  `json:"unsettled"`
	Oldest    float64 `json:"oldest_unsettled_s"` // age of the first of them
	// an older release: a removed member can forge what the mount reads and writes
	Forgeable bool `json:"forgeable"`
	validity

	sid   lcfs.SessionID
	began int64
	tally mounts.Tally
}

const masterProbe = 500 * time.Millisecond

func (l *leader) status() ([]byte, error) { return json.Marshal(l.look()) }

// newStatus returns one whose lists are empty: programs go through them, and null is no list.
func newStatus() *status {
	s := &status{Masters: []masterStatus{}, Chunkservers: []chunkserverStatus{}, Sessions: []sessionStatus{}}
	s.Chunks.Copies, s.Recopies.Waits = []uint64{}, []waitStatus{}
	s.Balance.From, s.Balance.To = []lcfs.ServerID{}, []lcfs.ServerID{}
	return s
}

// count fills in how many chunks have how many copies.
func (s *status) count(n *state.Counters, wanted uint8) {
	s.Chunks.Copies, s.Chunks.Wanted = n.Chunks[:], int(wanted)
	s.Chunks.Healthy, s.Chunks.UnderReplicated = n.Healthy(wanted)
	s.Chunks.Total = s.Chunks.Healthy + s.Chunks.UnderReplicated
}

// look gathers how the cluster is.
func (l *leader) look() *status { return lookWith(l, l.sessionStatus()) }

// lookWith does so with what is known of the sessions.
func lookWith(l *leader, sessions []sessionStatus) *status {
	s := newStatus()
	s.Sessions = sessions
	var n state.Counters
	var servers []state.Server
	l.term.View(func(v *state.View) { n, servers = state.Expected(v), v.Servers() })
	s.Masters = l.m.masterStatus(l.term.Context(), l.term.ID, servers)
	if reports := l.reports.Load(); reports != nil {
		for i := range s.Masters {
			if m := &s.Masters[i]; m.ID != l.term.ID {
				m.diskSpace, m.partedStatus = (*reports)[m.ID].diskSpace, (*reports)[m.ID].partedStatus
			}
		}
	}
	known, draining := l.servers.ListServers(), l.replicas.Draining()
	for _, row := range servers {
		if row.Role == lcfs.RoleChunkserver {
			c := statusOf(row, known[row.ID])
			if row.ID == draining && c.State == "alive" {
				c.State = "draining"
			}
			c.validity = validityOf(l.m.connections.certificate(row.Role, string(row.ID)))
			s.Chunkservers = append(s.Chunkservers, c)
		}
	}
	for _, c := range l.servers.Streams() {
		s.Recopies.Running += c.Copying()
	}
	s.Renewal = l.mounts.KeyRenewal(n.Inodes)
	s.Snapshots = l.snapshotStatus()
	s.Recopies.VerifiedBytes = l.m.copied.Load()
	s.Chunks.Damaged = uint64(l.replicas.Damaged())
	wanted := l.term.Cluster().Settings.Replicas
	s.count(&n, wanted)
	missing, rate := l.replicas.Backlog(), l.replicas.PerSecond()
	s.Recopies.left(missing, rate, l.term.Now())
	s.Balance = statusOfBalance(l.replicas.Balance(), rate)
	if waiting := missing.Chunks - int64(s.Recopies.Running); waiting > 0 {
		s.Recopies.Queued = uint64(waiting)
	}
	f := facts{fullOn: l.forecast.look(l.term), masters: s.Masters, servers: s.Chunkservers, mounts: s.Sessions,
		chunks: n.Chunks, damaged: s.Chunks.Damaged, wanted: int(wanted), missing: missing, balance: &s.Balance,
		replacing: l.term.Secrets().Replacing(), yielded: s.Snapshots.Yielded, private: l.m.cfg.Private,
		lost: l.memory.reasons()}
	s.Health, s.Reasons = f.judge()
	return s
}

func (l *leader) sessionStatus() []sessionStatus {
	out := []sessionStatus{}
	for _, s := range l.mounts.ListSessions() {
		out = append(out, sessionStatus{ID: s.SID.String(), Client: s.Client, Mount: s.MountPoint, Host: s.Host,
			State: s.State, Volume: s.Volume, Leases: s.Leases, Recalled: s.Recalled, Unsettled: s.Pending,
			Oldest: s.Oldest.Seconds(), Forgeable: s.Forgeable,
			validity: validityOf(l.m.connections.certificate(lcfs.RoleClient, s.Client)),
			sid:      s.SID, began: s.Began, tally: s.Tally})
	}
	return out
}

// statusOf joins what the state and the leader know of a chunkserver.
func statusOf(row state.Server, s chunkservers.Info) chunkserverStatus {
	c := chunkserverStatus{ID: row.ID, State: row.State.String(), Addr: row.Addr, Zone: row.Zone,
		Capacity: row.Capacity, Sick: []sickDisk{}}
	if row.State == state.ServerAlive && s.Suspect {
		c.State = "suspect"
	}
	if u := s.Usage; u != nil {
		c.Chunks, c.Used, c.Capacity, c.Failed, c.Trouble = u.Chunks, u.Used, u.Capacity, u.FailedDisks, s.Trouble
		for _, d := range u.Sick {
			c.Sick = append(c.Sick, sickDisk{Dir: d.Dir, Failed: d.Failed, Why: d.Why})
		}
	}
	if row.State == state.ServerEnrolled {
		c.State, c.unused = "dead", true
	}
	return c
}

// masterStatus tries whether the other masters take connections, and what they show. Of this one
// they have told, if it leads.
func (m *Master) masterStatus(ctx context.Context, leader lcfs.ServerID, servers []state.Server) []masterStatus {
	votes := map[lcfs.ServerID]bool{}
	for _, member := range m.node.Members() {
		votes[member.ID] = member.Voter
	}
	out := []masterStatus{}
	var probes sync.WaitGroup
	for _, row := range servers {
		if row.Role == lcfs.RoleMaster && row.State != state.ServerLeft {
			out = append(out, masterStatus{ID: row.ID, Addr: row.Addr, Leader: row.ID == leader,
				Alive: row.ID == m.id && m.node.Reachable(), Votes: votes[row.ID]})
			if row.ID == m.id {
				out[len(out)-1].diskSpace, out[len(out)-1].partedStatus = m.space(), m.parting.status()
				out[len(out)-1].validity = validityOf(m.dir.identity.Current().Cert.Leaf, nil)
			}
		}
	}
	for i := range out {
		if out[i].ID != m.id {
			probes.Go(func() {
				ctx, cancel := context.WithTimeout(ctx, masterProbe)
				defer cancel()
				raw, err := m.cfg.Network.Dial(ctx, out[i].Addr)
				if err != nil {
					return
				}
				defer raw.Close()
				out[i].Alive = true
				conn := tls.Client(raw, m.dir.identity.ClientTLS(lcfs.RoleMaster, string(out[i].ID)))
				if conn.HandshakeContext(ctx) == nil {
					out[i].validity = validityOf(conn.ConnectionState().PeerCertificates[0], nil)
				}
			})
		}
	}
	probes.Wait()
	return out
}

// unavailable returns the status as a master without a leader sees it.
func (m *Master) unavailable(ctx context.Context) ([]byte, error) {
	s := newStatus()
	s.Health = unavailable
	s.Reasons = []reason{{Health: unavailable, What: "no master leads",
		Remedy: "start the masters that are dead: more than half of them have to run"}}
	if consensus.StandingOf(m.node) == consensus.Differs {
		s.Reasons[0].What = "no master leads, as they differ: no state is that of more than half of them"
		s.Reasons[0].Remedy = "start the masters that are dead: they decide. If all run, see 'Masters differ' in docs/TROUBLE.md"
	}
	if holder, yes := consensus.Lacks(m.node); yes {
		s.Reasons[0].What = fmt.Sprintf("no master leads, as %s has come back without changes that %s has", m.id,
			cmp.Or(holder, "another one"))
		s.Reasons[0].Remedy = "start that one; if it is gone for good, see 'Masters differ' in docs/TROUBLE.md"
	}
	var servers []state.Server
	m.state.View(func(v *state.View) {
		servers = v.Servers()
		if c, ok := v.Cluster(); ok {
			n := v.Counters()
			s.count(&n, c.Settings.Replicas)
		}
	})
	s.Masters = m.masterStatus(ctx, "", servers)
	for _, row := range servers {
		if row.Role == lcfs.RoleChunkserver {
			s.Chunkservers = append(s.Chunkservers, statusOf(row, chunkservers.Info{}))
		}
	}
	return json.Marshal(s)
}
