package offsite

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"lcfs/internal/status"
	"lcfs/test/cluster"
	"lcfs/test/harness"
)

// TestMissingMailProgram: the command and the status warn before any message is due, another
// machine sends an alert, and the warning ends once the program exists.
func TestMissingMailProgram(t *testing.T) {
	t.Parallel()
	r := newFetchRig(t, cluster.Config{Masters: 1, Chunkservers: 1, Replicas: 1})
	receiver, mail := cluster.NewReceiver(t), filepath.Join(t.TempDir(), "mail")
	awaitHealth(r)
	w := r.NewWatcher(t, "master-1", receiver, "3s")
	said, err := w.Command("notify", "set", "--command", mail+` -s "$LCFS_SUBJECT" ops`, "--delay", "1m",
		"--data-dir", filepath.Join(r.Dir, "data", "master-1")).CombinedOutput()
	if err != nil || !strings.Contains(string(said), mail+" is not found") {
		t.Fatalf("%v: %s", err, said)
	}
	w.Start(t)
	r.NewWatcher(t, "chunkserver-1", receiver, "3s").Start(t)
	receiver.Take(t, "trouble", "the machine of master-1 cannot deliver")

	harness.Output(t, r.Command("status")) // the health stays
	r.Must(os.Symlink("/bin/true", mail))
	r.AwaitStatus("the end of the warning", func(s *status.Cluster) bool {
		return !slices.ContainsFunc(s.Reasons, func(r status.Reason) bool { return strings.Contains(r.What, "program") })
	})
}
