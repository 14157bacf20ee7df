package member

import (
	"bytes"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/serf/serf"

	"lcfs/pkg/lcfs"
)

// These values decide how soon a silent process counts as failed. A probe finds it after one or two
// intervals. It then has 1.5 s to object (up to nine members; the time grows logarithmically). That
// makes about 2.5 s in all, for 0.2% of a core per member.
const (
	probeInterval  = 500 * time.Millisecond
	probeTimeout   = 250 * time.Millisecond
	suspicionMult  = 3
	suspicionMax   = 2                // factor on the suspicion time while no other member confirms it
	reconnectEvery = 10 * time.Second // to a member that failed
	leaveDelay     = 500 * time.Millisecond
)

const (
	roleTag      = "role"
	serfBuffer   = 64
	maxPending   = 1024 // events that wait for the reader of Events
	failedMemory = 24 * time.Hour
)

// Config configures a Pool.
type Config struct {
	Name lcfs.ServerID
	Role lcfs.Role // sent to the other members as a hint
	// Bind is host:port to listen on, UDP and TCP; port 0 takes a free one, see Pool.Addr.
	Bind string
	// Advertise is the host:port that other members use, if it differs from Bind.
	Advertise string
	// Key is 16, 24 or 32 bytes, the same for all members.
	Key []byte
	CID lcfs.ClusterID
	// Enrolled reports whether a name may take part; nil admits every process that has the key. It
	// is called from the network's goroutines and must not block.
	Enrolled func(lcfs.ServerID) bool
	// Log gets all of serf's messages at level debug; nil discards them.
	Log *slog.Logger
}

// Kind is the kind of an Event.
type Kind uint8

// The kinds.
const (
	Joined  Kind = iota + 1 // for the first time or again
	Left                    // the member said goodbye
	Failed                  // the member does not answer
	Updated                 // the member's address or role changed
	Missed                  // events were dropped because the reader was slow: call Members
)

func (k Kind) String() string {
	switch k {
	case Joined:
		return "joined"
	case Left:
		return "left"
	case Failed:
		return "failed"
	case Updated:
		return "updated"
	case Missed:
		return "missed"
	}
	return "unknown"
}

// Event is one change. Events of one member come in the order in which they happened.
type Event struct {
	Kind Kind
	ID   lcfs.ServerID // "" for Missed
	Addr string        // of its gossip, host:port
}

// Member is this process's view of another member.
type Member struct {
	ID    lcfs.ServerID
	Role  lcfs.Role // as the member claims; 0 if it is invalid
	Addr  string    // of its gossip, host:port
	Alive bool
}

// Pool is this process's membership in the gossip. Pool is safe for concurrent use.
type Pool struct {
	serf   *serf.Serf
	keys   *memberlist.Keyring
	name   string
	events chan Event
	stop   chan struct{}
	once   sync.Once
	done   sync.WaitGroup
}

// Open starts listening and forms a pool of one. Kind Invalid: the config is invalid.
func Open(c Config) (*Pool, error) {
	const op = "open gossip"
	if !c.Name.Valid() {
		return nil, lcfs.Errorf(op, lcfs.Invalid, "name %q", c.Name)
	}
	if len(c.Key) == 0 {
		return nil, lcfs.Errorf(op, lcfs.Invalid, "no key")
	}
	ml, err := memberlistConfig(&c)
	if err != nil {
		return nil, lcfs.E(op, lcfs.Invalid, err)
	}
	log := c.Log
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	ml.Logger = slog.NewLogLogger(log.Handler(), slog.LevelDebug)
	if err := openTransport(ml); err != nil {
		return nil, lcfs.E(op, lcfs.KindOf(err), err)
	}

	fromSerf := make(chan serf.Event, serfBuffer)
	sc := serf.DefaultConfig()
	sc.NodeName = string(c.Name)
	sc.Tags = map[string]string{roleTag: c.Role.String()}
	sc.EventCh = fromSerf
	sc.MemberlistConfig = ml
	sc.Logger = ml.Logger
	sc.Merge = admission{self: string(c.Name), enrolled: c.Enrolled}
	sc.EnableNameConflictResolution = false // a vote could shut out the rightful owner of a name
	sc.ValidateNodeNames = true
	sc.DisableCoordinates = true
	sc.ReconnectInterval = reconnectEvery
	sc.ReconnectTimeout = failedMemory
	sc.LeavePropagateDelay = leaveDelay
	s, err := serf.Create(sc)
	if err != nil {
		_ = ml.Transport.Shutdown() // never fails
		return nil, lcfs.E(op, lcfs.KindOf(err), err)
	}
	p := &Pool{serf: s, keys: ml.Keyring, name: string(c.Name), events: make(chan Event), stop: make(chan struct{})}
	p.done.Go(func() { p.forwardEvents(fromSerf) })
	return p, nil
}

func memberlistConfig(c *Config) (*memberlist.Config, error) {
	ml := memberlist.DefaultLANConfig()
	bind, err := net.ResolveTCPAddr("tcp", c.Bind)
	if err != nil {
		return nil, fmt.Errorf("listen on %q: %w", c.Bind, err)
	}
	ml.BindAddr, ml.BindPort, ml.AdvertisePort = "0.0.0.0", bind.Port, bind.Port
	if bind.IP != nil {
		ml.BindAddr = bind.IP.String()
	}
	if c.Advertise != "" {
		adv, err := net.ResolveTCPAddr("tcp", c.Advertise)
		if err != nil || adv.IP == nil || adv.Port == 0 {
			return nil, fmt.Errorf("advertise %q: want host:port (%v)", c.Advertise, err)
		}
		ml.AdvertiseAddr, ml.AdvertisePort = adv.IP.String(), adv.Port
	}
	ml.SecretKey = c.Key
	ml.Label = c.CID.String()
	ml.ProbeInterval, ml.ProbeTimeout = probeInterval, probeTimeout
	ml.SuspicionMult, ml.SuspicionMaxTimeoutMult = suspicionMult, suspicionMax
	// a failed member may come back with another address at once
	ml.DeadNodeReclaimTime = time.Nanosecond
	return ml, nil
}

// admission refuses members that are not enrolled. It refuses to merge with a pool that has such a
// member, and ignores reports about one.
type admission struct {
	self     string
	enrolled func(lcfs.ServerID) bool
}

func (a admission) NotifyMerge(members []*serf.Member) error {
	for _, m := range members {
		id := lcfs.ServerID(m.Name)
		if m.Name != a.self && (!id.Valid() || a.enrolled != nil && !a.enrolled(id)) {
			return fmt.Errorf("%q is not enrolled in this cluster", m.Name)
		}
	}
	return nil
}

// Addr returns the host:port at which other members reach this one.
func (p *Pool) Addr() string { return memberAddress(p.serf.LocalMember()) }

// Join contacts the members at addrs (host:port of their gossip); one answer is enough. It blocks
// for up to some ten seconds per silent address. Kind Unavailable: no member answered and accepted.
// Repeat Join now and then while Members is empty: a pool reconnects by itself only to members that
// it has seen.
func (p *Pool) Join(addrs []string) error {
	if n, err := p.serf.Join(addrs, true); n == 0 && err != nil {
		return lcfs.E("join gossip", lcfs.Unavailable, err)
	}
	return nil
}

// SetKey changes this member's gossip key, and refuses all other keys from then on. Kind Invalid:
// key is malformed.
//
// Memberlist could accept the old key for a while. But serf sends all keys of a member to any peer
// that has one of them, and accepts new keys from that peer, so a removed server could stay.
// Members without the new key lose sight of the rest, and find them again within seconds of getting
// it.
func (p *Pool) SetKey(key []byte) error {
	err := p.keys.AddKey(key)
	if err == nil {
		err = p.keys.UseKey(key)
	}
	for _, old := range slices.Backward(slices.Clone(p.keys.GetKeys())) {
		// the first key is in use; go backwards, as RemoveKey shifts the later keys
		if err == nil && !bytes.Equal(old, key) {
			err = p.keys.RemoveKey(old)
		}
	}
	if err != nil {
		return lcfs.E("change gossip key", lcfs.Invalid, err)
	}
	return nil
}

// Members returns the present state of the other members. Events only announces changes sooner.
func (p *Pool) Members() []Member {
	all := p.serf.Members()
	out := make([]Member, 0, len(all))
	for _, m := range all {
		if m.Name == p.name {
			continue
		}
		role, err := lcfs.ParseRole(m.Tags[roleTag])
		if err != nil {
			role = 0
		}
		out = append(out, Member{ID: lcfs.ServerID(m.Name), Role: role, Addr: memberAddress(m),
			Alive: m.Status == serf.StatusAlive})
	}
	return out
}

// Events returns the channel of events about other members. Close closes it.
func (p *Pool) Events() <-chan Event { return p.events }

// Leave announces that this member leaves, so that other members do not count it as failed. It
// blocks for about a second, at most for ten. Close must follow.
func (p *Pool) Leave() error {
	if err := p.serf.Leave(); err != nil {
		return lcfs.E("leave gossip", lcfs.Other, err)
	}
	return nil
}

// Close stops listening. Without Leave, the other members see a failure.
func (p *Pool) Close() error {
	err := p.serf.Shutdown()
	p.once.Do(func() { close(p.stop) })
	p.done.Wait()
	if err != nil {
		return lcfs.E("close gossip", lcfs.Other, err)
	}
	return nil
}

func memberAddress(m serf.Member) string {
	return net.JoinHostPort(m.Addr.String(), strconv.Itoa(int(m.Port)))
}
