package report

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"lcfs/internal/status"
)

// checkCoding says why no chunks are coded. That is only a hint: the data is as safe as wanted.
func (d *diagnosis) checkCoding() (out []status.Reason) {
	if k := &d.Coding; k.On() && k.Hindrance != "" {
		out = append(out, newReason("", status.Healthy, "coding is held up, as "+k.Hindrance, k.Remedy).
			WithTopic("erasure coding"))
	}
	return out
}

// chunkWords has the parts of reasons that speak of replicas.
type chunkWords struct{ lost, last, few, wait, half, damaged string }

// chunkWording returns the words that are true for this cluster. A chunk with shards has no
// replicas to count, only servers that it can spare.
func (d *diagnosis) chunkWording() chunkWords {
	spare, replicas := fmt.Sprintf("the %d wanted", d.Chunks.Wanted-1), fmt.Sprintf("the %d wanted", d.Chunks.Wanted)
	if len(d.Chunks.Groups) > 0 {
		spare, replicas = "wanted", "wanted"
	}
	if d.Coding.HasShards() {
		return chunkWords{lost: "with too few replicas or shards left to be read", last: "with no server to spare",
			few:  "with fewer servers to spare than " + spare,
			wait: "wait until they are repaired", half: "with no server to spare are repaired",
			damaged: "damaged beyond repair"}
	}
	return chunkWords{lost: "without a replica that can be read", last: "with only one replica",
		few:  "with fewer replicas than " + replicas,
		wait: "wait until they are repaired", half: "with a single replica left are repaired",
		damaged: "damaged on all replicas"}
}

// codingMetrics show status.Coding.
type codingMetrics struct{ on, held, chunks, bytes, stored, freed, left, uncoded emitter }

func (c *clusterMetrics) describeCoding() {
	c.coding = codingMetrics{
		on:     c.newGauge("lcfs_cluster_coding_enabled", "1 while the setting coding is on."),
		held:   c.newGauge("lcfs_cluster_coding_held_up", "1 while coding is on and no chunk can be coded: see 'lcfs status'."),
		chunks: c.newGauge("lcfs_cluster_coded_chunks", "Chunks that are stored as shards."),
		bytes:  c.newGauge("lcfs_cluster_coded_bytes", "Length of the chunks that are stored as shards."),
		stored: c.newGauge("lcfs_cluster_coded_stored_bytes", "Bytes that coded chunks take on the disks."),
		freed:  c.newGauge("lcfs_cluster_coding_freed_bytes", "Bytes that whole replicas of the coded chunks would take beyond that."),
		left: c.newGauge("lcfs_cluster_coding_left_bytes",
			"Length of the chunks that are due to become shards, or replicas again."),
		uncoded: c.newGauge("lcfs_cluster_uncoded_bytes", "Length of the chunks that stay whole although coding is on.", "why"),
	}
}

// collect leaves the figures out until the leader has counted: zeros would look like a loss.
func (m *codingMetrics) collect(ch chan<- prometheus.Metric, k *status.Coding) {
	m.on(ch, oneIf[k.On()])
	m.held(ch, oneIf[k.On() && k.Hindrance != ""])
	if !k.Counted {
		return
	}
	m.chunks(ch, float64(k.Chunks))
	m.bytes(ch, float64(k.Bytes))
	m.stored(ch, float64(k.Stored))
	m.freed(ch, float64(k.Freed))
	m.left(ch, float64(k.Left))
	whole := map[string]uint64{status.UncodedYoung: 0, status.UncodedSmall: 0, status.UncodedGarbage: 0,
		status.UncodedCluster: 0}
	for _, u := range k.Uncoded {
		whole[u.Why] += u.Bytes
	}
	for why, bytes := range whole {
		m.uncoded(ch, float64(bytes), why)
	}
}
