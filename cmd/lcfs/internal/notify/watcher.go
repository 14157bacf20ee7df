package notify

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/target"
	"lcfs/pkg/disk"
	"lcfs/pkg/units"
	"lcfs/pkg/wire"
)

const maxPause = 15 * time.Minute // between two attempts to deliver

// memory outlasts a restart of the watcher.
type memory struct {
	Told    told              `json:"told"`
	ToldAt  time.Time         `json:"told_at"`
	Missed  string            `json:"missed"`  // names the first message about trouble that failed since
	Earlier map[string]string `json:"earlier"` // the addresses of the servers whose watchers go first
	Masters []string          `json:"masters"`
	Saved   time.Time         `json:"saved"` // of the settings from which Masters began
	Start   int64             `json:"start"` // Told.Loss, until a message names a loss
}

// Watcher sends the messages of one machine.
type Watcher struct {
	cmd     *cobra.Command
	log     *slog.Logger
	file    string // of memory
	look    func(context.Context, target.Choice, *wire.ShareNoteRequest, int64) sight
	isUp    func(ctx context.Context, addr string) bool
	deliver func(*Settings, context.Context, message, io.Writer) error

	settings Settings
	memory
	written string // the content of file
	history history
	looked  time.Time
	lossFor time.Duration // a loss has waited for its message
	dueFor  time.Duration // a message has waited for this watcher's turn
	failing bool          // the last delivery has failed
	pause   time.Duration // after that failure
	retryAt time.Time
}

// NewWatcher returns the watcher of Dir. cmd supplies the configuration file.
func NewWatcher(cmd *cobra.Command, log *slog.Logger) *Watcher {
	return &Watcher{cmd: cmd, log: log, file: filepath.Join(Dir(), "memory.json"), history: history{},
		look: (&observer{cmd: cmd}).look, isUp: isMachineUp, deliver: (*Settings).deliver}
}

// use takes over the settings, which may have changed.
func (w *Watcher) use(s Settings) {
	if w.settings = s; !s.Saved.Equal(w.Saved) {
		w.Saved, w.Masters, w.retryAt, w.pause = s.Saved, s.Cluster.Masters, time.Time{}, 0
		if at := s.Saved.UnixNano(); w.Told.Loss == 0 || w.Told.Loss > at {
			w.Told.Loss, w.Start = at, at
		}
	}
}

// limitStart moves the time from which losses count back to latest, as the clock that saved the
// settings may have been ahead.
func (w *Watcher) limitStart(latest int64) {
	if w.Told.Loss == w.Start && w.Start > latest {
		w.Told.Loss, w.Start = latest, latest
	}
}

// period returns the time between two looks.
func (w *Watcher) period() time.Duration {
	return min(max(w.settings.Delay/20, time.Second/2), 30*time.Second)
}

// watch looks once, and sends the message that is due. It reports whether it has sent one.
func (w *Watcher) watch(ctx context.Context) (sent bool) {
	defer w.remember()
	s, delay := w.lookAround(ctx), w.settings.Delay
	elapsed := min(time.Since(w.looked), w.period()+time.Minute) // more is a stall
	if w.looked.IsZero() {
		elapsed = 0
	}
	if w.looked = time.Now(); s.unmounted || ctx.Err() != nil {
		return false
	}
	w.history.advance(&s, w.Told.Findings, elapsed, delay)
	if w.lossFor += elapsed; len(s.losses) == 0 {
		w.lossFor = 0
	}
	v := w.history.judge(w.Told.Findings, delay)
	due := v.worse || len(s.losses) > 0 && w.lossFor >= delay || v.lasts && time.Since(w.ToldAt) >= units.Day ||
		v.settled && (len(v.ended) > 0 || w.Missed != "")
	if !due {
		w.dueFor = 0
		return false
	}
	waited := w.dueFor
	if w.dueFor += elapsed; time.Now().Before(w.retryAt) || waited < w.findTurn(ctx, &s) {
		return false
	}
	return w.send(ctx, &s, &v)
}

// lookAround looks at the cluster, and learns from the other watchers.
func (w *Watcher) lookAround(ctx context.Context) sight {
	if now := time.Now(); w.ToldAt.After(now) { // the clock has gone back
		w.ToldAt = now
	}
	w.limitStart(time.Now().UnixNano())
	lacksProgram := w.settings.FindMissingProgram() != ""
	q := &wire.ShareNoteRequest{Note: w.Told.encodeNote(), Failing: w.failing || lacksProgram, Role: w.settings.role(),
		LacksProgram: lacksProgram}
	q.Note.Age = int64(time.Since(w.ToldAt))
	cluster := w.settings.Cluster
	cluster.Masters = w.Masters
	s := w.look(ctx, cluster, q, w.Told.Loss)
	if s.hasLeader() && len(s.status.Masters) > 0 {
		w.Masters = target.ListMasters(s.status)
	}
	if s.hasLeader() && s.newest != 0 {
		w.limitStart(s.newest)
	}
	if w.Earlier == nil || (s.notes != nil && !s.notes.Partial) {
		w.Earlier = map[string]string{}
	}
	for _, n := range s.notes.GetNotes() {
		if n.Earlier {
			w.Earlier[n.Server] = n.Addr
		}
		t, at := decodeNote(n), time.Now().Add(-time.Duration(max(n.Age, 0)))
		if t.ID != 0 && t.ID != w.Told.ID && at.After(w.ToldAt) {
			t.Loss = max(t.Loss, w.Told.Loss)
			w.Told, w.ToldAt, w.Missed, w.dueFor = t, at, "", 0
		}
	}
	s.losses = slices.DeleteFunc(slices.Clone(s.losses), func(e *wire.Event) bool { return e.At <= w.Told.Loss })
	return s
}

// findTurn returns how long a message waits for the earlier watchers.
func (w *Watcher) findTurn(ctx context.Context, s *sight) (turn time.Duration) {
	for _, addr := range w.Earlier {
		if s.notes != nil {
			turn += max(w.settings.Delay/5, 15*time.Second)
		} else if w.isUp(ctx, addr) {
			turn += max(3*w.settings.Delay, 5*time.Minute)
		}
	}
	return turn
}

func (w *Watcher) send(ctx context.Context, s *sight, v *verdict) (sent bool) {
	m := w.compose(s, v)
	err := w.deliver(&w.settings, ctx, m, nil)
	if w.failing = err != nil; w.failing {
		w.pause = min(max(2*w.pause, w.period()), maxPause)
		w.retryAt = time.Now().Add(w.pause)
		if v.worse {
			w.Missed = cmp.Or(w.Missed, "a message of "+formatTime(time.Now())+" could not be delivered: "+m.summary)
		}
		w.log.Error("a message was not delivered; 'lcfs notify test' tells more", "subject", m.subject(), "error", err,
			"again_in", w.pause)
		return false
	}
	w.log.Info("sent a message", "subject", m.subject())
	w.Told = told{ID: rand.Uint64() | 1, Findings: v.open, Loss: w.Told.Loss}
	for _, e := range s.losses {
		w.Told.Loss = max(w.Told.Loss, e.At)
	}
	w.ToldAt, w.Missed, w.dueFor, w.lossFor, w.pause = time.Now(), "", 0, 0, 0
	return true
}

// recall reads the memory. Without it, the watcher repeats a message at worst.
func (w *Watcher) recall() {
	if b, err := os.ReadFile(w.file); err != nil || json.Unmarshal(b, &w.memory) != nil {
		w.memory = memory{}
	}
}

// remember writes the memory if it has changed. A full disk must not stop the messages.
func (w *Watcher) remember() {
	b, err := json.Marshal(w.memory)
	if err == nil && string(b) != w.written {
		w.written, err = string(b), disk.Replace(w.file, b)
	}
	if err != nil {
		w.log.Warn("a restart of the watcher may repeat a message", "error", err)
	}
}
