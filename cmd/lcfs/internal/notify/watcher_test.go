package notify

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"lcfs/cmd/lcfs/internal/target"
	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// world is a cluster with three machines that watch, in virtual time.
type world struct {
	*testing.T
	status    func() *status.Cluster // nil: no master answers
	losses    []*wire.Event
	unmounted bool
	machines  [3]*machine
	sent      []string // MACHINE KIND HEALTH
	last      message
}

type machine struct {
	*Watcher
	stopped, down, cutOff, refused bool // the watcher, the machine, its network, its receiver
	note                           *wire.Note
	posted                         time.Time
}

func inWorld(t *testing.T, test func(*world)) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		w := &world{T: t, status: healthy}
		for i := range w.machines {
			w.machines[i] = &machine{Watcher: &Watcher{file: filepath.Join(dir, fmt.Sprint(i))}}
			w.restart(i)
		}
		w.want(time.Minute)
		test(w)
	})
}

func (w *world) restart(i int) {
	m := w.machines[i]
	m.Watcher = &Watcher{log: slog.New(slog.DiscardHandler), file: m.file, history: history{},
		look: func(_ context.Context, _ target.Choice, q *wire.ShareNoteRequest, _ int64) sight { return w.look(i, q) },
		isUp: func(_ context.Context, addr string) bool { return !m.cutOff && !w.machines[addr[0]-'0'].down },
		deliver: func(_ *Settings, _ context.Context, sent message, _ io.Writer) error {
			if m.refused {
				return errors.New("refused")
			}
			w.sent, w.last = append(w.sent, fmt.Sprint(i, " ", sent.kind, " ", sent.health)), sent
			return nil
		}}
	m.recall()
	m.use(Settings{Delay: DefaultDelay, Saved: time.Unix(1, 0)})
}

func (w *world) look(i int, q *wire.ShareNoteRequest) sight {
	if w.status == nil || w.machines[i].cutOff {
		return sight{err: lcfs.Unavailable, unmounted: w.unmounted}
	}
	w.machines[i].note, w.machines[i].posted = q.Note, time.Now()
	s := sight{status: w.status(), notes: &wire.ShareNoteReply{}, losses: w.losses}
	if len(w.losses) > 0 {
		s.newest = w.losses[len(w.losses)-1].At
	}
	for j, m := range w.machines {
		if held := time.Since(m.posted); j != i && held < 3*time.Minute {
			s.notes.Notes = append(s.notes.Notes, &wire.Note{Told: m.note.Told, ForMasters: m.note.ForMasters,
				Age:    m.note.Age + int64(held),
				Server: fmt.Sprint(j), Addr: fmt.Sprint(j), Earlier: j < i})
		}
	}
	return s
}

// want lets time pass, in which exactly these messages are sent. The last watcher looks first.
func (w *world) want(d time.Duration, messages ...string) {
	w.Helper()
	w.sent = nil
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(30 * time.Second) {
		for _, m := range slices.Backward(w.machines[:]) {
			for !m.stopped && !m.down && m.watch(w.Context()) {
			}
		}
	}
	if !slices.Equal(w.sent, messages) {
		w.Fatalf("got %q, want %q; the last is\n%s", w.sent, messages, w.last.text())
	}
}

func (w *world) wantText(parts ...string) {
	w.Helper()
	for _, part := range parts {
		if !strings.Contains(w.last.text(), part) {
			w.Errorf("%q is missing in\n%s", part, w.last.text())
		}
	}
}

func healthy() *status.Cluster {
	return &status.Cluster{Health: status.Healthy, Watchers: []status.Watcher{},
		Reasons: []status.Reason{{Health: status.Healthy, What: "a hint"}}}
}

// dead returns a status whose texts change all the time.
func dead(health string, servers ...lcfs.ServerID) func() *status.Cluster {
	return func() *status.Cluster {
		s := &status.Cluster{Health: health,
			Reasons: []status.Reason{{Health: health, What: fmt.Sprint(time.Now().Unix(), " chunks lack a copy")}}}
		for _, id := range servers {
			s.Reasons = append(s.Reasons, status.Reason{Health: status.Degraded, Server: id, What: string(id) + " is dead",
				Remedy: "start it"})
		}
		return s
	}
}

func TestCourseOfTrouble(t *testing.T) {
	inWorld(t, func(w *world) {
		w.status = dead(status.Degraded, "a")
		w.want(9 * time.Minute)
		w.want(2*time.Minute, "0 trouble DEGRADED")
		w.wantText("- a is dead: start it\n")
		w.want(23 * time.Hour)
		w.want(2*time.Hour, "0 reminder DEGRADED")
		w.status = dead(status.Degraded, "a", "b")
		w.want(time.Hour, "0 trouble DEGRADED")
		w.status = dead(status.AtRisk, "a", "b")
		w.want(time.Hour, "0 trouble AT RISK")
		w.status = dead(status.Degraded, "b")
		w.want(time.Hour, "0 trouble DEGRADED")
		w.wantText("no longer in trouble: a\n")
		w.status = dead(status.Degraded) // the repair takes a little longer
		w.want(5 * time.Minute)
		w.status = healthy
		w.want(25*time.Hour, "0 ok HEALTHY")
	})
}

func TestRebootsAndFlapping(t *testing.T) {
	inWorld(t, func(w *world) {
		for _, away := range []func() *status.Cluster{dead(status.AtRisk, "a"), nil, dead(status.AtRisk, "a")} {
			w.status = away
			w.want(8 * time.Minute)
			w.status = healthy
			w.want(15 * time.Minute)
		}
		for i := range 30 {
			if w.status = dead(status.Degraded, "a"); i == 2 {
				w.want(4*time.Minute, "0 trouble DEGRADED")
			} else {
				w.want(4 * time.Minute)
			}
			w.status = healthy
			w.want(6 * time.Minute)
		}
		w.want(time.Hour, "0 ok HEALTHY")
	})
}

func TestSenderFails(t *testing.T) {
	inWorld(t, func(w *world) {
		w.status, w.machines[0].refused = dead(status.Degraded, "a"), true
		w.want(15*time.Minute, "1 trouble DEGRADED")
		w.machines[0].refused = false
		for i := range w.machines {
			w.restart(i)
		}
		w.want(time.Hour)
		w.status, w.machines[0].stopped = healthy, true
		w.want(15*time.Minute, "1 ok HEALTHY")
		w.machines[0].stopped = false // it remembers the trouble
		w.restart(0)
		w.want(time.Hour)
	})
}

func TestNoMasterAnswers(t *testing.T) {
	inWorld(t, func(w *world) {
		w.status = dead(status.Degraded, "a")
		w.want(time.Hour, "0 trouble DEGRADED")
		w.status = nil
		w.restart(1)
		w.want(35*time.Minute, "0 trouble UNAVAILABLE")
		if strings.Contains(w.last.text(), "no longer") {
			t.Errorf("without masters, a message calls trouble over:\n%s", w.last.text())
		}
		w.status = healthy
		w.want(time.Hour, "0 ok HEALTHY")

		w.status, w.machines[0].down = nil, true
		w.want(11*time.Minute, "1 trouble UNAVAILABLE")
		w.status, w.machines[0].down = healthy, false
		w.restart(0)
		w.want(time.Hour, "0 ok HEALTHY")

		w.status, w.machines[0].stopped = nil, true // its machine answers
		w.want(45*time.Minute, "1 trouble UNAVAILABLE")
	})
}

func TestSplit(t *testing.T) {
	inWorld(t, func(w *world) {
		w.status, w.machines[2].cutOff = dead(status.AtRisk, "c"), true
		w.want(2*time.Hour, "2 trouble UNAVAILABLE", "0 trouble AT RISK")
		w.status, w.machines[2].cutOff = healthy, false
		w.want(time.Hour, "0 ok HEALTHY")
	})
}

func TestReceiverIsDown(t *testing.T) {
	inWorld(t, func(w *world) {
		w.machines[1].down, w.machines[2].down = true, true
		m := w.machines[0]
		w.status, m.refused = dead(status.Degraded, "a"), true
		w.want(2 * time.Hour)
		m.refused = false
		w.want(maxPause+time.Minute, "0 trouble DEGRADED")
		w.status, m.refused = healthy, true
		w.want(time.Hour)
		m.refused = false
		w.want(time.Hour, "0 ok HEALTHY")

		w.status, m.refused = dead(status.Degraded, "b"), true
		w.want(time.Hour)
		w.status = healthy
		w.want(time.Hour)
		m.refused = false
		w.restart(0)
		w.want(time.Hour, "0 ok HEALTHY")
		w.wantText("could not be delivered", "b is dead")
	})
}

func TestOffsiteAndLosses(t *testing.T) {
	inWorld(t, func(w *world) {
		s := healthy()
		w.status = func() *status.Cluster { return s }
		s.Offsite = []status.Offsite{{Address: "/usb", Error: "it is full; free some space"}}
		s.Reasons = []status.Reason{{Health: status.Healthy, What: "the last offsite run to /usb has failed",
			Remedy: s.Offsite[0].Error, Topic: status.OffsiteRunTopic + "/usb"}}
		w.want(time.Hour, "0 trouble HEALTHY")
		w.wantText("/usb has failed: it is full")
		s.Health, s.Offsite[0].Overdue = status.Degraded, true
		s.Reasons = append(s.Reasons, status.Reason{Health: status.Degraded, What: "the offsite copy in /usb is old"})
		w.want(time.Hour, "0 trouble DEGRADED")
		s.Reasons = append(s.Reasons, status.Reason{Health: status.Degraded, What: "/usb2 has lost files"})
		s.Offsite = append(s.Offsite, status.Offsite{Address: "/usb2", LostFiles: 1})
		w.want(time.Hour, "0 trouble DEGRADED")
		s.Offsite[0].LostFiles = 1
		w.want(time.Hour, "0 trouble DEGRADED")
		s.Offsite[0].DamagedCopies = 1
		w.want(time.Hour, "0 trouble DEGRADED")
		s.Chunks.Damaged = 1
		w.want(time.Hour, "0 trouble DEGRADED")
		s = healthy()
		s.Chunks.Damaged = 1
		w.want(time.Hour, "0 trouble HEALTHY")
		s = healthy()
		w.want(time.Hour, "0 ok HEALTHY")

		for range 3 {
			w.losses = append(w.losses, &wire.Event{At: time.Now().UnixNano(), Text: "a mount lost changes"})
			w.want(time.Minute)
		}
		w.want(time.Hour, "0 loss HEALTHY")
		w.wantText("a mount lost changes")
		w.restart(0)
		w.want(25 * time.Hour)
		w.status, w.unmounted = nil, true
		w.want(time.Hour)
	})
}

// TestHintsThatCall: a topic gives one message however its text changes, and one for each level.
func TestHintsThatCall(t *testing.T) {
	inWorld(t, func(w *world) {
		hint := status.Reason{Health: status.Healthy, Volume: "hr", Topic: "the quota in volume hr"}
		w.status = func() *status.Cluster {
			s := healthy()
			hint.What = fmt.Sprint(time.Now().Unix(), " files are used")
			s.Reasons = append(s.Reasons, hint)
			return s
		}
		w.want(5*time.Hour, "0 trouble HEALTHY")
		w.wantText("files are used")
		if note := w.machines[0].note; strings.Contains(string(note.Told), "hr") {
			t.Errorf("chunkservers get the note %s", note.Told)
		}
		hint.Level = 2
		w.want(5*time.Hour, "0 trouble HEALTHY")
		w.status = healthy
		w.want(time.Hour, "0 ok HEALTHY")
		w.wantText("no longer in trouble: the quota in volume hr\n")
	})
}

// TestDiskOfStoppedServer: only a running server can say that its disk is well.
func TestDiskOfStoppedServer(t *testing.T) {
	inWorld(t, func(w *world) {
		s := &status.Cluster{Health: status.Degraded, Chunkservers: []status.Chunkserver{{ID: "a", State: status.Alive}},
			Reasons: []status.Reason{{Health: status.Degraded, Server: "a", Disk: "/srv"}}}
		w.status = func() *status.Cluster { return s }
		w.want(time.Hour, "0 trouble DEGRADED")
		s.Chunkservers[0].State, s.Reasons[0].Disk = status.Dead, ""
		w.want(time.Hour, "0 trouble DEGRADED")
		if strings.Contains(w.last.text(), "no longer") {
			t.Errorf("got %s", w.last.text())
		}
		s = healthy()
		w.want(time.Hour, "0 ok HEALTHY")
		w.wantText("no longer in trouble: a, disk /srv of a")
	})
}

// eventPages is a master that answers with one event at a time.
type eventPages struct {
	wire.AdminClient
	events []*wire.Event
}

func (p *eventPages) Events(_ context.Context, q *wire.EventsRequest, _ ...grpc.CallOption) (*wire.EventsReply, error) {
	if q.Last > 0 {
		return &wire.EventsReply{Events: p.events[len(p.events)-1:]}, nil
	}
	r := &wire.EventsReply{Next: (q.After + 1) % uint64(len(p.events))}
	if e := p.events[q.After]; e.At >= q.Since {
		r.Events = append(r.Events, e)
	}
	return r, nil
}

func TestReadLosses(t *testing.T) {
	o, pages := &observer{}, &eventPages{}
	for i, kind := range []string{"undone", "server-dead", "changes-lost", "inside-stores-lost", "health"} {
		pages.events = append(pages.events, &wire.Event{At: int64(i + 1), Kind: kind})
		o.readLosses(t.Context(), pages, 1)
	}
	if !slices.Equal(o.losses, pages.events[2:4]) {
		t.Errorf("got %v", o.losses)
	}
}

// TestClockAheadAtFirst saves the settings by a clock that is a day ahead of the masters'. Only the
// losses after the settings count.
func TestClockAheadAtFirst(t *testing.T) {
	for name, c := range map[string]struct{ saved, before, after time.Duration }{
		"stays ahead":  {0, -25 * time.Hour, -24 * time.Hour},
		"is corrected": {24 * time.Hour, -time.Hour, 0},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				lose := func(d time.Duration) {
					w.losses = append(w.losses, &wire.Event{At: time.Now().Add(d).UnixNano()})
				}
				lose(c.before)
				for _, m := range w.machines {
					m.memory = memory{}
					m.use(Settings{Delay: DefaultDelay, Saved: time.Now().Add(c.saved)})
				}
				w.want(time.Hour)
				lose(c.after)
				w.want(time.Hour, "0 loss HEALTHY")
			})
		})
	}
}
