package member

import (
	"errors"
	"slices"
	"testing"
	"time"

	"lcfs/pkg/lcfs"
)

var (
	testCID = lcfs.NewClusterID()
	testKey = []byte("0123456789abcdef0123456789abcdef")
)

const patience = time.Minute // far beyond what it takes

func openPool(t *testing.T, name lcfs.ServerID, change ...func(*Config)) *Pool {
	t.Helper()
	c := Config{Name: name, Role: lcfs.RoleChunkserver, Bind: "127.0.0.1:0", Key: testKey, CID: testCID}
	for _, f := range change {
		f(&c)
	}
	p, err := Open(c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Close() })
	return p
}

func awaitEvent(t *testing.T, p *Pool, want Kind, id lcfs.ServerID) Event {
	t.Helper()
	timeout := time.After(patience)
	for {
		select {
		case e, ok := <-p.Events():
			if !ok {
				t.Fatalf("events end before %s has %s", id, want)
			}
			if e.Kind == want && e.ID == id {
				return e
			}
		case <-timeout:
			t.Fatalf("%s has not %s", id, want)
		}
	}
}

func findMember(p *Pool, id lcfs.ServerID) (m Member) {
	for _, m := range p.Members() {
		if m.ID == id {
			return m
		}
	}
	return m
}

// awaitMember waits until p knows a member as alive, or as failed. Unlike awaitEvent, it does not
// mind a member that a busy machine has lost sight of before.
func awaitMember(t *testing.T, p *Pool, id lcfs.ServerID, alive bool) {
	t.Helper()
	timeout := time.After(patience)
	for m := findMember(p, id); m.ID != id || m.Alive != alive; m = findMember(p, id) {
		select {
		case <-p.Events():
		case <-timeout:
			t.Fatalf("%s sees %v; want %s alive: %v", p.name, p.Members(), id, alive)
		}
	}
}

func TestKilledMemberFailsAndReturns(t *testing.T) {
	t.Parallel()
	a := openPool(t, "master-1", func(c *Config) { c.Role = lcfs.RoleMaster })
	b, c := openPool(t, "cs-1"), openPool(t, "cs-2")
	for _, p := range []*Pool{b, c} {
		if err := p.Join([]string{"127.0.0.1:1", a.Addr()}); err != nil {
			t.Fatal(err)
		}
		if e := awaitEvent(t, a, Joined, lcfs.ServerID(p.name)); e.Addr != p.Addr() {
			// Join may return before a knows of it
			t.Errorf("joined from %s, is at %s", e.Addr, p.Addr())
		}
	}
	awaitEvent(t, b, Joined, "cs-2") // heard of through master-1
	if m := findMember(b, "master-1"); m != (Member{ID: "master-1", Role: lcfs.RoleMaster, Addr: a.Addr(), Alive: true}) {
		t.Errorf("cs-1 sees %+v", m)
	}

	c.Close() // as good as killed: no goodbye
	awaitEvent(t, a, Failed, "cs-2")
	awaitEvent(t, b, Failed, "cs-2")
	if findMember(a, "cs-2").Alive {
		t.Error("failed and alive")
	}

	again := openPool(t, "cs-2") // on another port
	if err := again.Join([]string{a.Addr()}); err != nil {
		t.Fatal(err)
	}
	if e := awaitEvent(t, a, Joined, "cs-2"); e.Addr != again.Addr() {
		t.Errorf("is back at %s, want %s", e.Addr, again.Addr())
	}

	if err := b.Leave(); err != nil {
		t.Fatal(err)
	}
	awaitEvent(t, a, Left, "cs-1")
}

func TestTwoMembers(t *testing.T) {
	t.Parallel()
	a, b := openPool(t, "a"), openPool(t, "b")
	if err := b.Join([]string{a.Addr()}); err != nil {
		t.Fatal(err)
	}
	awaitEvent(t, a, Joined, "b")
	b.Close()
	awaitEvent(t, a, Failed, "b")
	if _, ok := <-b.Events(); ok {
		for range b.Events() { // what was under way; then the channel is closed
		}
	}
}

func TestStrangersStayOut(t *testing.T) {
	t.Parallel()
	refused := make(chan struct{}, 100)
	a := openPool(t, "a", func(c *Config) {
		c.Enrolled = func(id lcfs.ServerID) bool {
			if id == "stranger" {
				refused <- struct{}{}
			}
			return id != "stranger"
		}
	})
	for what, p := range map[string]*Pool{
		"other key":     openPool(t, "b", func(c *Config) { c.Key = []byte("0123456789abcdef") }),
		"other cluster": openPool(t, "c", func(c *Config) { c.CID = lcfs.NewClusterID() }),
	} {
		if err := p.Join([]string{a.Addr()}); !errors.Is(err, lcfs.Unavailable) {
			t.Errorf("%s: %v", what, err)
		}
	}
	// Has the key, and learns who is there, but is not believed to be.
	openPool(t, "stranger").Join([]string{a.Addr()})
	select {
	case <-refused:
	case <-time.After(patience):
		t.Error("nobody asked whether the stranger is enrolled")
	}
	friend := openPool(t, "friend")
	if err := friend.Join([]string{a.Addr()}); err != nil {
		t.Fatal(err)
	}
	awaitEvent(t, a, Joined, "friend")
	if m := a.Members(); len(m) != 1 {
		t.Errorf("got in: %v", m)
	}
}

// TestNewKey changes the key while one member is away for a moment. The others do not lose one
// another, it comes back once it has the new key, and who never gets that stays out.
func TestNewKey(t *testing.T) {
	t.Parallel()
	newKey := []byte("fedcba9876543210fedcba9876543210")
	a, b, late, gone := openPool(t, "a"), openPool(t, "b"), openPool(t, "late"), openPool(t, "gone")
	for _, p := range []*Pool{late, gone, b} {
		if err := p.Join([]string{a.Addr()}); err != nil {
			t.Fatal(err)
		}
		awaitEvent(t, a, Joined, lcfs.ServerID(p.name))
	}
	awaitMember(t, b, "late", true) // only a known member can fail
	if err := a.keys.AddKey([]byte("fedcba9876543210")); err != nil {
		// as any member may have it do
		t.Fatal(err)
	}
	for _, p := range []*Pool{a, b} {
		if err := p.SetKey(newKey); err != nil {
			t.Fatal(err)
		}
		if keys := p.keys.GetKeys(); len(keys) != 1 || string(keys[0]) != string(newKey) {
			t.Errorf("%s has the keys %q", p.name, keys)
		}
	}
	awaitMember(t, a, "gone", false)
	awaitMember(t, b, "late", false)
	if err := late.SetKey(newKey); err != nil {
		t.Fatal(err)
	}
	awaitMember(t, b, "late", true)
	if err := gone.Join([]string{a.Addr()}); !errors.Is(err, lcfs.Unavailable) {
		t.Errorf("with the old key: %v", err)
	}
	awaitMember(t, a, "gone", false) // late may have brought a newer report of it
	awaitMember(t, a, "b", true)
	if err := a.SetKey([]byte("short")); !errors.Is(err, lcfs.Invalid) {
		t.Errorf("a key of 5 bytes: %v", err)
	}
}

func TestBadConfig(t *testing.T) {
	for what, change := range map[string]func(*Config){
		"name":      func(c *Config) { c.Name = "A b" },
		"no key":    func(c *Config) { c.Key = nil },
		"bind":      func(c *Config) { c.Bind = "nonsense" },
		"advertise": func(c *Config) { c.Advertise = ":9401" },
	} {
		c := Config{Name: "a", Role: lcfs.RoleMaster, Bind: "127.0.0.1:0", Key: testKey}
		change(&c)
		if p, err := Open(c); !errors.Is(err, lcfs.Invalid) {
			t.Errorf("%s: %v", what, err)
			if err == nil {
				p.Close()
			}
		}
	}
}

func TestQueueOverflow(t *testing.T) {
	var q queue
	for i := range maxPending + 2 {
		q.add(Event{Kind: Joined, Addr: string(rune(i))})
	}
	want := queue{{Kind: Missed}, {Kind: Joined, Addr: string(rune(maxPending))},
		{Kind: Joined, Addr: string(rune(maxPending + 1))}}
	if !slices.Equal(q, want) {
		t.Errorf("%d events are left: %v", len(q), q[:min(3, len(q))])
	}
}
