package events

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

// log is what the masters' state keeps of notes.
type log struct {
	told   map[string]string
	events []state.Event
}

func (l *log) keep(all []*state.RecordEvents) {
	for _, n := range all {
		l.events = append(l.events, n.Events...)
		for _, t := range n.Reports {
			l.told[t.Subject] = t.Value
			if t.Value == "" {
				delete(l.told, t.Subject)
			}
		}
	}
}

// leader is one term: it begins with what the log has.
type leader struct {
	*log
	book *book
	now  time.Time
}

func (l *log) lead(now time.Time) *leader {
	return &leader{l, newBook(maps.Clone(l.told), l.events), now}
}

// see passes some time, and returns what is told then.
func (l *leader) see(s ClusterView, after time.Duration) (told []string) {
	l.now = l.now.Add(after)
	before := len(l.events)
	l.keep(packIntoCommands(l.book.findChanges(s.collectFacts(l.book.known, l.now), l.now)))
	for _, e := range l.events[before:] {
		told = append(told, e.Text)
	}
	return told
}

var noon = time.Date(2026, 12, 24, 12, 0, 0, 0, time.UTC)

// cluster has a master, and a chunkserver in the given state. "" means that it has never served.
func cluster(state string) ClusterView {
	return ClusterView{LeaderID: "master-1", Cluster: &status.Cluster{Health: status.Healthy,
		Masters:      []status.Master{{ID: "master-1", Leader: true, Alive: true, Votes: true}},
		Chunkservers: []status.Chunkserver{{ID: "chunkserver-1", State: state, NeverServed: state == ""}}}}
}

// mount describes a mount at HOST:PATH.
func mount(sid lcfs.SessionID, place string) status.Mount {
	host, path, _ := strings.Cut(place, ":")
	return status.Mount{ID: sid.String(), Host: host, MountPoint: path}
}

func begin() (*log, *leader) {
	l := &log{told: map[string]string{}}
	first := l.lead(noon)
	first.see(cluster(status.Alive), 0)
	return l, first
}

func expect(t *testing.T, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("told %q, want %q", got, want)
	}
}

// TestOnce: people are told of a change once, whoever leads when it happens and afterwards. How all
// was at the beginning is no news.
func TestOnce(t *testing.T) {
	l, first := begin()
	if len(l.events) != 1 || l.events[0].Kind != begun {
		t.Errorf("it begins with %v", l.events)
	}
	expect(t, first.see(cluster(status.Dead), time.Second), "chunkserver-1 is dead")
	expect(t, first.see(cluster(status.Dead), time.Second))
	second := l.lead(first.now)
	expect(t, second.see(cluster(status.Dead), time.Second))
	third := l.lead(second.now) // it was back while nobody led
	expect(t, third.see(cluster(status.Alive), time.Minute), "chunkserver-1 is back")
	expect(t, third.see(cluster(""), time.Minute))
	expect(t, third.see(cluster(status.Draining), 0), "chunkserver-1 is being emptied, to leave for good")
	expect(t, third.see(cluster(status.Left), time.Minute), "chunkserver-1 is empty and has left for good")
}

// TestDrainedLeader: a drained master may be elected before raft removes it. The event names it.
func TestDrainedLeader(t *testing.T) {
	_, leader := begin()
	s := cluster(status.Alive)
	s.LeaderID, s.Masters[0].Leader = "master-2", false
	expect(t, leader.see(s, time.Second), "master-2 leads the masters now, after master-1")
}

// TestMountedAgain: the last that is told of a place is how it is.
func TestMountedAgain(t *testing.T) {
	_, leader := begin()
	s := cluster(status.Alive)
	s.Mounts = []status.Mount{mount(lcfs.SessionID{1}, "a:/mnt")}
	expect(t, leader.see(s, time.Second), "a:/mnt was mounted")
	s.Mounts = []status.Mount{mount(lcfs.SessionID{2}, "a:/mnt")}
	expect(t, leader.see(s, time.Second), "a:/mnt was unmounted", "a:/mnt was mounted")
}

// TestNotKept: what did not get into the log is told later.
func TestNotKept(t *testing.T) {
	l, first := begin()
	s := cluster(status.Dead)
	first.book.findChanges(s.collectFacts(first.book.known, first.now), first.now)
	expect(t, l.lead(first.now).see(s, time.Second), "chunkserver-1 is dead")
}

// TestFlapping: a server that comes and goes all the time leaves room for other events, and people
// learn at the end how it is.
func TestFlapping(t *testing.T) {
	l, leader := begin()
	const days = 3
	for range days {
		for i := range 24 * 60 {
			leader.see(cluster([]string{status.Dead, status.Alive}[i%2]), time.Minute)
		}
		leader = l.lead(leader.now) // which knows how much was told
	}
	if n := len(l.events); n > state.MaxEvents/4/30*days || n < 24*days {
		t.Errorf("%d days of one server take %d events of %d", days, n, state.MaxEvents)
	}
	leader.see(cluster(status.Dead), time.Minute)
	leader.see(cluster(status.Dead), ofOne.every)
	n := len(l.events)
	if last := l.events[n-1].Text; !strings.HasPrefix(last, "chunkserver-1 is dead") {
		t.Errorf("at the end people were told: %s", last)
	}
	const gathered = " (the last of 20 such events within 20m)"
	if text := l.events[n/2].Text; !strings.HasSuffix(text, gathered) {
		t.Errorf("in between they were told: %s", text)
	}
	expect(t, leader.see(cluster(status.Dead), ofOne.every))
}

// TestMountsOverAndOver: a machine that mounts in another place again and again leaves room for
// other events.
func TestMountsOverAndOver(t *testing.T) {
	l, leader := begin()
	const days = 3
	s := cluster(status.Alive)
	for i := range days * 24 * 60 {
		s.Mounts = []status.Mount{mount(lcfs.NewSessionID(), fmt.Sprint("host:/mnt/", i))}
		leader.see(s, time.Minute)
	}
	if n := len(l.events); n > state.MaxEvents/4/30*days || n < 24*days {
		t.Errorf("%d days of one machine take %d events of %d", days, n, state.MaxEvents)
	}
}

// TestSnapshotsOverAndOver: who takes snapshots all the time leaves room for other events.
func TestSnapshotsOverAndOver(t *testing.T) {
	l, leader := begin()
	const days = 3
	s := cluster(status.Alive)
	for i := range uint64(days * 24 * 60) {
		s.Named = []Snapshot{{i, fmt.Sprint("s", i), ""}}
		leader.see(s, time.Minute)
	}
	if n := len(l.events); n > state.MaxEvents/4/30*days || n < 24*days {
		t.Errorf("%d days of snapshots take %d events of %d", days, n, state.MaxEvents)
	}
}

// TestLasting: what may pass by itself is told once it has lasted.
func TestLasting(t *testing.T) {
	_, leader := begin()
	bad, good := cluster(status.Alive), cluster(status.Alive)
	bad.Health, bad.Reasons, bad.Missing = status.Degraded, []status.Reason{{What: "a disk has failed"}}, 3
	for range 5 {
		expect(t, leader.see(bad, stays/2))
		expect(t, leader.see(good, stays/2))
	}
	expect(t, leader.see(bad, time.Second))
	expect(t, leader.see(bad, stays), "replicas of 3 chunks are missing",
		"the cluster is DEGRADED: a disk has failed")
	bad.Missing = 400
	expect(t, leader.see(bad, time.Second))
	leader = leader.lead(leader.now)
	good.Health = bad.Health
	expect(t, leader.see(good, 6*time.Minute), "all missing replicas have been made, of 400 chunks in 6m")
	good.Health = "HEALTHY"
	leader.see(good, 0)
	expect(t, leader.see(good, stays), "the cluster is HEALTHY again")
}

// TestManyMounts: all of them fit into the log at once, and each is told of once.
func TestManyMounts(t *testing.T) {
	l, leader := begin()
	s := cluster(status.Alive)
	for range 1000 {
		s.Mounts = append(s.Mounts, mount(lcfs.NewSessionID(), strings.Repeat("x", 512)))
	}
	s.Mounts[0] = mount(lcfs.NewSessionID(), "host-a:/mnt\x1b[2J")
	changes := leader.book.findChanges(s.collectFacts(leader.book.known, leader.now), leader.now)
	for _, n := range packIntoCommands(changes) {
		if _, err := state.Encode(1, n); err != nil {
			t.Fatal(err)
		}
	}
	leader = l.lead(leader.now)
	told := leader.see(s, time.Second)
	if len(told) != int(ofOne.atOnce)+1 || told[0] != "host-a:/mnt\x1b[2J was mounted" {
		t.Errorf("%d events, the first %q", len(told), told[0])
	}
	told = leader.see(s, ofOne.every)
	if want := fmt.Sprintf("was mounted (the last of %d such events within 20m)", 1000-1-ofOne.atOnce); len(told) != 1 ||
		!strings.HasSuffix(told[0], want) {
		t.Errorf("then %q", told)
	}
	expect(t, l.lead(leader.now).see(s, ofOne.every))
}

// TestManyMachines: mounts that come and go on some machines keep no other from being told of, and
// all together leave room for other events. Of each place people learn at the end how it is.
func TestManyMachines(t *testing.T) {
	l, leader := begin()
	busy, all := cluster(status.Alive), cluster(status.Alive)
	for i := range 5 {
		busy.Mounts = append(busy.Mounts, mount(lcfs.SessionID{1, byte(i)}, fmt.Sprintf("busy-%d:/mnt", i)))
	}
	for i := range 12 * 60 {
		if i%2 == 0 {
			leader.see(busy, time.Minute)
		} else {
			leader.see(cluster(status.Alive), time.Minute)
		}
	}
	leader = l.lead(leader.now)
	busy.Mounts = append(busy.Mounts, mount(lcfs.SessionID{2}, "new:/mnt"))
	if told := leader.see(busy, time.Second); !slices.Contains(told, "new:/mnt was mounted") {
		t.Errorf("of a new machine people were told: %q", told)
	}

	before := len(l.events)
	for i := range 200 {
		all.Mounts = append(all.Mounts, mount(lcfs.SessionID{3, byte(i)}, fmt.Sprintf("many-%d:/mnt", i)))
	}
	const days = 1
	for i := range 24 * 60 * days {
		if i%2 == 0 {
			leader.see(all, time.Minute)
		} else {
			leader.see(cluster(status.Alive), time.Minute)
		}
	}
	if n := len(l.events) - before; n > state.MaxEvents/2/30*days+int(ofAll.atOnce) {
		t.Errorf("%d days of many machines take %d events of %d", days, n, state.MaxEvents)
	}
	for range 3 {
		leader.see(all, ofOne.every)
	}
	for _, m := range all.Mounts {
		if l.told["mount "+m.ID] == "" {
			t.Fatalf("at the end nobody was told of %s", m.Place())
		}
	}
	expect(t, l.lead(leader.now).see(all, ofOne.every))
}

// TestDisks: a disk is told of until its server says that it works, not while nobody hears of it.
func TestDisks(t *testing.T) {
	_, leader := begin()
	s := cluster(status.Alive)
	server := &s.Chunkservers[0]
	server.Reported, server.Sick = true, []status.SickDisk{{Dir: "/d1", Why: "does not answer"},
		{Dir: "/d2", Failed: true, Why: "EIO"}}
	expect(t, leader.see(s, time.Second), "disk /d1 of chunkserver-1 gets nothing new: does not answer",
		"disk /d2 of chunkserver-1 has failed: EIO")
	server.Reported, server.Sick = false, nil
	expect(t, leader.see(s, time.Second))
	server.Reported, server.Sick = true, []status.SickDisk{{Dir: "/d1", Failed: true, Why: "EIO"}}
	expect(t, leader.see(s, time.Second), "disk /d1 of chunkserver-1 has failed: EIO",
		"disk /d2 of chunkserver-1 works again, or has been taken out")
}

// TestPeople: what people have done is told with what was before.
func TestPeople(t *testing.T) {
	_, leader := begin()
	s := cluster(status.Alive)
	s.Settings, s.Keyring, s.Authority = map[string]string{"replicas": "2"}, "1.1", "a"
	s.Keys = map[uint64]string{1: "creator", 2: "lost"}
	expect(t, leader.see(s, time.Second))
	s.Settings["replicas"], s.Keyring, s.Keys, s.Authority = "3", "1.2", map[uint64]string{1: "a", 3: "new"}, "b"
	s.Named = []Snapshot{{7, "before the upgrade", ""}}
	expect(t, leader.see(s, time.Second), `the snapshot "before the upgrade" was taken`,
		"the setting replicas is 3 now, and was 2",
		`the volume's keys have changed: 2 open it now; "creator" is "a" now; "new" was added; "lost" was removed`,
		"the cluster has a new authority that makes its certificates")
	s.Named = nil
	expect(t, leader.see(s, time.Second), `the snapshot "before the upgrade" was deleted`)
	for range 2 {
		s.Yielded = leader.now
		expect(t, leader.see(s, time.Second), "a snapshot went before its time, as disks are nearly full")
		expect(t, leader.see(s, time.Second))
	}
}

// TestProtected: each shortage of space beside protected snapshots is one event, with the remedy.
func TestProtected(t *testing.T) {
	_, leader := begin()
	s := cluster(status.Alive)
	for range 2 {
		s.Snapshots.ShortOfSpace = true
		expect(t, leader.see(s, time.Second))
		expect(t, leader.see(s, time.Minute),
			"disks are nearly full, and protected snapshots stay: "+status.RemedyForProtected)
		s.Snapshots.ShortOfSpace = false
		expect(t, leader.see(s, time.Second))
		expect(t, leader.see(s, time.Minute))
	}
}

// TestLostChanges: each time that a mount has lost changes is told, and once, though it goes on to
// say so.
func TestLostChanges(t *testing.T) {
	l, leader := begin()
	s := cluster(status.Alive)
	s.LostChanges = map[string]status.LostChanges{"a:/mnt": {At: noon.UnixNano(), Changes: 1}}
	expect(t, leader.see(s, time.Second), "a:/mnt had to undo 1 change: what they were is in lost+found")
	leader = l.lead(leader.now)
	expect(t, leader.see(cluster(status.Alive), time.Hour))
	expect(t, leader.see(s, time.Hour))
	s.LostChanges["a:/mnt"] = status.LostChanges{At: leader.now.UnixNano(), Changes: 5}
	expect(t, leader.see(s, time.Second), "a:/mnt had to undo 5 changes: what they were is in lost+found")
}

// TestTakeovers: a takeover is one event under all leaders, even in the first round. A process that
// is killed every few seconds floods nothing, even if its master restarts with it.
func TestTakeovers(t *testing.T) {
	l := &log{told: map[string]string{}}
	s := cluster(status.Alive)
	s.Mounts = []status.Mount{mount(lcfs.NewSessionID(), "a:/mnt")}
	m := &s.Mounts[0]
	first := &status.Takeover{At: noon, Count: 1, Why: "version 1 to 2"}
	m.Takeover = first
	expect(t, l.lead(noon).see(s, 0), "events are kept from now on",
		"the process of a:/mnt was replaced on request (version 1 to 2): takeover 1")
	leader := l.lead(noon)
	for _, m.Takeover = range []*status.Takeover{nil, first} { // a new leader hears from the mount late
		expect(t, leader.see(s, time.Second))
	}

	before := len(l.events)
	for n := range uint32(200) {
		m.Takeover = &status.Takeover{At: leader.now, Count: n + 2, Crash: true, Why: "killed by SIGKILL"}
		leader = l.lead(leader.now)
		leader.see(s, 3*time.Second)
	}
	if n := len(l.events) - before; n != int(ofOne.atOnce)-1 {
		t.Errorf("200 crashes in ten minutes are %d events", n)
	}
	expect(t, leader.see(s, ofOne.every),
		"the process of a:/mnt was replaced after a crash (killed by SIGKILL): takeover 201")

	subject := "takeover " + m.ID
	s.Mounts = nil
	expect(t, leader.see(s, time.Second), "a:/mnt was unmounted")
	if l.told[subject] != "" {
		t.Error("the takeover outlasts its session")
	}
}

// TestMounts: people learn why a mount has gone, if the masters ended it.
func TestMounts(t *testing.T) {
	_, leader := begin()
	s := cluster(status.Alive)
	s.Mounts = []status.Mount{mount(lcfs.NewSessionID(), "a:/mnt"), mount(lcfs.NewSessionID(), "b:/mnt")}
	expect(t, leader.see(s, time.Second), "a:/mnt was mounted", "b:/mnt was mounted")
	s.Ended = map[string]string{s.Mounts[1].ID: "silent for an hour"}
	s.Mounts = nil
	told := leader.see(s, time.Second)
	slices.Sort(told)
	expect(t, told, "a:/mnt was unmounted", "b:/mnt was cut off: silent for an hour")
}

// TestBalance: pauses between chunks that move are not told.
func TestBalance(t *testing.T) {
	_, leader := begin()
	s := cluster(status.Alive)
	moves := func(yes bool) ClusterView {
		if s.Balance = (status.Balance{}); yes {
			s.Balance = status.Balance{Moving: 1, From: []lcfs.ServerID{"a"}, To: []lcfs.ServerID{"b"}}
		}
		return s
	}
	expect(t, leader.see(moves(true), 0))
	expect(t, leader.see(moves(true), stays), "chunks move from a to b, to even out how full they are")
	for range 5 {
		expect(t, leader.see(moves(false), time.Minute))
		expect(t, leader.see(moves(true), time.Minute))
	}
	expect(t, leader.see(moves(false), time.Minute))
	expect(t, leader.see(moves(false), time.Minute),
		"no chunks move any more to even out how full servers are: it took 11m")
}
