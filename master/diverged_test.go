package master

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// launch runs a master until the test ends. wait returns it once it serves.
func launch(t *testing.T, c Config) (wait func() *Master) {
	ctx, cancel := context.WithCancel(context.Background())
	ready, done := make(chan *Master, 1), make(chan error, 1)
	go func() { done <- Run(ctx, c, func(m *Master) { ready <- m }) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("%s ended with %v", c.ID, err)
		}
	})
	return func() *Master {
		select {
		case m := <-ready:
			return m
		case err := <-done:
			done <- err
			t.Fatal(err)
		case <-time.After(patience):
			t.Fatalf("%s does not serve", c.ID)
		}
		return nil
	}
}

// writeMarker makes a change that can be found again.
func writeMarker(t *testing.T, text string, masters ...*Master) {
	t.Helper()
	harness.Await(t, "a change", func() bool {
		_, err := awaitLeading(t, masters...).settle(&state.RecordEvents{Events: []state.Event{{Kind: "test", Text: text,
			At: time.Now().UnixNano()}}})
		return err == nil
	})
}

func hasMarker(m *Master, text string) (yes bool) {
	m.self.State.View(func(v *state.View) {
		for _, e := range v.Events(0, 1000) {
			yes = yes || e.Text == text
		}
	})
	return yes
}

// threeMasters joins two masters to a first one, which leads, and makes a volume.
func threeMasters(t *testing.T) (first *Master, configs []Config, stops []func(), owner *keys.Identity) {
	t.Helper()
	for _, id := range []lcfs.ServerID{"master-1", "master-2", "master-3"} {
		c := testConfig(t)
		c.ID = id
		var m *Master
		var stop func()
		if first == nil {
			first, stop = startNew(t, c)
			m = first
		} else {
			token, err := first.CreateToken(lcfs.RoleMaster, time.Minute)
			if err == nil {
				err = Join(t.Context(), c, token)
			}
			if err != nil {
				t.Fatal(err)
			}
			m, stop = start(t, c)
		}
		configs, stops = append(configs, c), append(stops, stop)
		harness.Await(t, string(id)+" to vote", func() bool { return first.self.Votes(m.self.Node.Peer()) })
	}
	f := newMount(t, first)
	f.connect(&wire.Hello{})
	owner = f.format()
	f.cancel()
	return first, configs, stops, owner
}

// awaitLeading waits until one of them leads.
func awaitLeading(t *testing.T, masters ...*Master) (l *leader) {
	t.Helper()
	harness.Await(t, "a leader", func() bool {
		for _, m := range masters {
			if l == nil {
				l = m.leading.Load()
			}
		}
		return l != nil
	})
	return l
}

// statusFrom asks masters at some addresses until one leads. If none does, the status is empty.
func statusFrom(t *testing.T, as *pki.Identity, addrs ...string) (s status.Cluster) {
	t.Helper()
	for _, addr := range addrs {
		conn, err := memnet.Of(t).DialMaster(addr, as)
		if err != nil {
			t.Fatal(err)
		}
		r, err := wire.NewAdminClient(conn).Status(t.Context(), &wire.StatusRequest{})
		conn.Close()
		if err == nil && json.Unmarshal(r.Json, &s) == nil {
			return s
		}
	}
	return s
}

// TestMasterParts has master-1 and master-2 accept a change while master-3 is down. Then master-2
// comes back with an old copy of its directory, and goes on with master-3, without master-1.
func TestMasterParts(t *testing.T) { inVirtualTime(t, testMasterParts) }

func testMasterParts(t *testing.T) {
	first, configs, stops, owner := threeMasters(t)
	harness.Await(t, "events to be kept", func() (yes bool) {
		first.self.State.View(func(v *state.View) { yes = v.LastReport("begin") != "" })
		return yes
	})
	stops[2]()
	stops[1]()
	old := filepath.Join(shortDir(t), "old")
	if out, err := exec.Command("cp", "-a", configs[1].Dir, old).CombinedOutput(); err != nil {
		t.Fatalf("%s, %v", out, err)
	}
	again, stop := start(t, configs[1])
	writeMarker(t, "first", first, again) // either may lead now
	harness.Await(t, "master-1 to have the change", func() bool { return hasMarker(first, "first") })
	stop()
	stops[0]()
	configs[1].Dir = old
	second, third := launch(t, configs[1]), launch(t, configs[2])
	others := []*Master{second(), third()}
	writeMarker(t, "second", others...)

	launch(t, configs[0])
	var file string
	harness.Await(t, "the parted master to keep its state", func() bool {
		files, _ := filepath.Glob(filepath.Join(configs[0].Dir, keptFiles))
		if len(files) > 0 {
			file = files[0]
		}
		return file != ""
	})
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info.Mode(), err)
	}
	harness.Await(t, "status and events to say so, and all to vote", func() bool {
		s, said := statusFrom(t, others[0].self.Dir.Identity,
			first.Addr(), others[0].Addr(), others[1].Addr()), false
		for _, r := range s.Reasons {
			said = said || r.Server == "master-1" && strings.Contains(r.Remedy, file)
		}
		var told string
		others[0].self.State.View(func(v *state.View) {
			for _, e := range v.Events(0, 1000) {
				if e.Kind == "master-parted" {
					told = e.Object
				}
			}
		})
		return said && told == file && len(s.Masters) == 3 && s.Masters[0].Alive && s.Masters[0].Votes
	})

	c := testConfig(t)
	c.ID = "master-9"
	kept, err := os.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer kept.Close()
	if err := Restore(c, owner, kept); err != nil {
		t.Fatal(err)
	}
	restored, _ := start(t, c)
	if !hasMarker(restored, "first") || hasMarker(restored, "second") {
		t.Error("the file has another state than the master had")
	}
}
