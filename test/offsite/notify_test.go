package offsite

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"lcfs/test/cluster"
	"lcfs/test/harness"
)

// TestCallsForHelp lets the machines of two masters and of a chunkserver watch one cluster. Each
// fault and each repair gives one message. test/baddays has the faults of a destination.
func TestCallsForHelp(t *testing.T) {
	t.Parallel()
	r := newFetchRig(t, cluster.Config{Masters: 3, Chunkservers: 2, Replicas: 1})
	receiver := cluster.NewReceiver(t)
	wantOne := func(kind, text string) {
		t.Helper()
		if got := receiver.Take(t, kind, text); len(got) > 1 {
			t.Fatalf("got %q", got)
		}
	}
	awaitHealth(r)
	var watchers []*cluster.Watcher
	for _, server := range []string{"master-1", "master-2", "chunkserver-1"} {
		w := r.NewWatcher(t, server, receiver, "3s")
		if said, err := w.Command("notify", "test").CombinedOutput(); !strings.Contains(string(said), "no watcher runs") {
			t.Fatalf("a test without a watcher: %v, %s", err, said)
		}
		wantOne("test", "the cluster is")
		w.Start(t)
		watchers = append(watchers, w)
	}

	r.Kill(t, "chunkserver-2")
	wantOne("trouble", "chunkserver-2")
	r.Up(t)
	wantOne("ok", "no longer in trouble: chunkserver-2")

	for n := range 3 {
		r.Kill(t, fmt.Sprint("master-", n+1))
	}
	wantOne("trouble", "no master answers")
	for _, w := range watchers { // a busy machine would stretch the steps of the start beyond the delay
		w.Kill()
	}
	r.Up(t)
	awaitHealth(r)
	for _, w := range watchers {
		w.Start(t)
	}
	wantOne("ok", "no longer in trouble: the masters")

	r.Kill(t, "master-1") // its machine asks the other masters
	wantOne("trouble", "master-1 is dead")
	for _, w := range watchers {
		harness.Output(t, w.Command("notify", "test"))
		wantOne("test", "master-1 is dead")
		if log, err := os.ReadFile(w.Log); err != nil || strings.Contains(string(log), "secret") {
			t.Errorf("the log has the address: %s, %v", log, err)
		}
	}
}

func awaitHealth(r fetchRig) {
	cluster.Wait(r, "HEALTHY", func() error { return r.Command("status").Run() })
}
