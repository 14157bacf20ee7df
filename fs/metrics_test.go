package fs

import (
	"testing"
	"time"

	"lcfs/pkg/tally"
	"lcfs/test/harness/monitoring"
)

// TestMetricNames holds that alert rules, the dashboard and the docs name metrics that are there.
func TestMetricNames(t *testing.T) { monitoring.Check(t, "..", NewMetrics(), "lcfs_mount_") }

// wantCounted waits until what the programs of TestMount did is counted, which happens a moment
// after they have their answers.
func wantCounted(t *testing.T, v *Volume) {
	t.Helper()
	for end := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
		s := v.tally.Sum()
		if s.Written == 6 && s.Count(tally.Write) == 2 && s.Count(tally.Create) == 4 &&
			s.Count(tally.Rename) == 1 && s.Count(tally.Remove) == 5 && s.Count(tally.Lock) == 4 && s.Failed == 0 {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("programs were counted as %+v", s)
		}
	}
}
