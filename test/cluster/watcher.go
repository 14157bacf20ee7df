package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"lcfs/test/harness"
)

// Message is the JSON that a watcher of 'lcfs notify' posts.
type Message struct{ Kind, Health, Message string }

// Receiver is a webhook on loopback.
type Receiver struct {
	URL      string
	mu       sync.Mutex
	messages []Message
}

// NewReceiver starts a Receiver that ends with the test.
func NewReceiver(t testing.TB) *Receiver {
	r := &Receiver{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		var m Message
		if err := json.NewDecoder(q.Body).Decode(&m); err != nil || q.URL.Path != "/secret" {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.messages = append(r.messages, m)
	}))
	t.Cleanup(server.Close)
	r.URL = server.URL + "/secret"
	return r
}

// Take waits for a message that has a text, and a kind unless that is "". It returns all messages
// up to that one, and forgets them.
func (r *Receiver) Take(t testing.TB, kind, text string) (taken []Message) {
	t.Helper()
	Wait(t, fmt.Sprintf("a message of the kind %s with %q", kind, text), func() error {
		r.mu.Lock()
		defer r.mu.Unlock()
		i := slices.IndexFunc(r.messages, func(m Message) bool {
			return (kind == "" || m.Kind == kind) && strings.Contains(m.Message, text)
		})
		if i < 0 {
			return fmt.Errorf("the receiver has %q", r.messages)
		}
		taken, r.messages = r.messages[:i+1], r.messages[i+1:]
		return nil
	})
	return taken
}

// Peek returns the messages that Take has not returned.
func (r *Receiver) Peek() []Message {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.messages)
}

// Watcher is a machine that has one server of the cluster and no other identity, for 'lcfs notify'.
type Watcher struct {
	Log     string // the file
	cluster *Cluster
	dir     string
	process *exec.Cmd
}

// NewWatcher runs 'lcfs notify set' on the machine of a server. It starts no watcher.
func (c *Cluster) NewWatcher(t testing.TB, server string, to *Receiver, delay string) *Watcher {
	t.Helper()
	dir, data := t.TempDir(), filepath.Join(c.Dir, "data", server)
	config, choice := "", "--data-dir="+data
	if !strings.HasPrefix(server, "master") {
		s, err := c.Status()
		if err != nil {
			t.Fatal(err)
		}
		config, choice = fmt.Sprintf("disk = %q\n", data), "--master="
		for _, m := range s.Masters {
			choice += m.Addr + ","
		}
	}
	if err := os.WriteFile(filepath.Join(dir, "lcfs.toml"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	w := &Watcher{Log: filepath.Join(dir, "log"), cluster: c, dir: dir}
	t.Cleanup(w.Kill)
	set := w.Command("notify", "set", "--url", "-", "--delay", delay, strings.TrimSuffix(choice, ","))
	set.Stdin = strings.NewReader(to.URL)
	harness.Output(t, set)
	return w
}

// Command returns a command that runs bin/lcfs on the machine.
func (w *Watcher) Command(args ...string) *exec.Cmd {
	cmd := w.cluster.Command(args...)
	cmd.Env = append(os.Environ(), "LCFS_CONFIG="+filepath.Join(w.dir, "lcfs.toml"),
		"LCFS_STATE_DIR="+filepath.Join(w.dir, "state"))
	return cmd
}

// Start starts 'lcfs notify run', and waits until it watches.
func (w *Watcher) Start(t testing.TB) {
	t.Helper()
	log, err := os.Create(w.Log)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd := w.Command("notify", "run")
	cmd.Stderr, cmd.SysProcAttr = log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	w.process = cmd
	Wait(t, "the watcher", func() error {
		if said, err := os.ReadFile(w.Log); !strings.Contains(string(said), "watching") {
			return errors.Join(err, fmt.Errorf("it says %q", said))
		}
		return nil
	})
}

// Kill ends the watcher, if it runs.
func (w *Watcher) Kill() {
	if w.process != nil {
		_ = w.process.Process.Kill() // it may have ended
		_ = w.process.Wait()         // the error is the signal
		w.process = nil
	}
}
