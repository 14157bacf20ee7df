package report

import (
	"strings"
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
)

// TestHealthOfShards holds what is said of a cluster with coded chunks and replicas=3.
func TestHealthOfShards(t *testing.T) {
	t.Parallel()
	for _, k := range []struct {
		change func(*diagnosis)
		want   string
		begins string // the reasons; "" for none
	}{
		{func(d *diagnosis) { d.Chunks.ByReplicas[4] = 2 }, status.Healthy, ""}, // in mid-conversion
		{func(d *diagnosis) { d.Chunks.ByReplicas[2] = 2 }, status.Degraded,
			"2 chunks with fewer servers to spare than the 2 wanted; wait until they are repaired"},
		{func(d *diagnosis) { d.Chunks.ByReplicas[1] = 1 }, status.AtRisk, "1 chunk with no server to spare;"},
		{func(d *diagnosis) { d.Chunks.ByReplicas[0] = 1 }, status.Unavailable, "1 chunk with too few replicas or shards"},
		{func(d *diagnosis) { d.Coding.Hindrance, d.Coding.Remedy = "it rains", "wait" }, status.Healthy,
			"coding is held up, as it rains; wait"},
		{func(d *diagnosis) { d.Coding.Hindrance, d.Coding.Setting = "it rains", "off" }, status.Healthy, ""},
	} {
		d := newDiagnosis(3)
		d.Coding, d.Chunks.ByReplicas[3] = status.Coding{Setting: "on", Counted: true, Chunks: 9}, 9
		for _, id := range []lcfs.ServerID{"1", "2", "3", "4", "5"} {
			d.Masters = append(d.Masters, status.Master{ID: "m" + id, Alive: true, Votes: true})
			d.Chunkservers = append(d.Chunkservers, status.Chunkserver{ID: "c" + id, State: status.Alive})
		}
		k.change(d)
		health, reasons := d.judgeHealth()
		if got := joinReasons(reasons); health != k.want || !strings.HasPrefix(got, k.begins) ||
			(got == "") != (k.begins == "") {
			t.Errorf("%s because %q, want %s because %q", health, got, k.want, k.begins)
		}
	}
}

// TestNoForecastWhileShardsGrow: the disks fill fast after coding=off, but not for long.
func TestNoForecastWhileShardsGrow(t *testing.T) {
	t.Parallel()
	soon := time.Now().Add(time.Hour)
	f := &forecast{full: soon, at: soon} // as good as new: get reads no samples
	if got := f.get(nil, &status.Coding{Setting: "on", Chunks: 1}); got != soon {
		t.Errorf("with coding the disks are full on %v, want %v", got, soon)
	}
	if got := f.get(nil, &status.Coding{Setting: "off", Chunks: 1}); !got.IsZero() {
		t.Errorf("while shards grow the disks are full on %v", got)
	}
}
