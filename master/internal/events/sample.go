package events

import (
	"time"

	"lcfs/master/internal/state"
)

// Minute holds the cluster's work in one minute, and its use of space at the end of that minute.
type Minute struct {
	At time.Time // end of the minute
	Work
	Room
}

// Work sums up the operations of programs in all mounts.
type Work struct {
	Read, Written uint64 // bytes
	Operations    uint64
	Median, Slow  uint64 // duration of an operation in ns: median and 99th percentile
}

// Room sums up the disks of all live chunkservers.
type Room struct {
	Used, Capacity uint64 // bytes
	Missing        uint64 // chunks with too few replicas
}

// storedFields lists the values of a state.Sample in their stored order. Add new values at the end:
// a sample of an older leader is shorter, and the missing values read as 0.
func (m *Minute) storedFields() []*uint64 {
	return []*uint64{&m.Read, &m.Written, &m.Operations, &m.Median, &m.Slow,
		&m.Used, &m.Capacity, &m.Missing}
}

func (m *Minute) toSample() state.Sample {
	s := state.Sample{At: m.At.UnixNano()}
	for _, n := range m.storedFields() {
		s.Values = append(s.Values, *n)
	}
	return s
}

// Minutes returns the samples since the given time, at most a day's, the oldest first. A minute has
// no sample if no master led, or if the cluster was idle and had a sample within the last five
// minutes.
func Minutes(v *state.View, since time.Time) []Minute {
	samples := v.Samples(since)
	minutes := make([]Minute, len(samples))
	for i, s := range samples {
		minutes[i].At = time.Unix(0, s.At)
		for j, n := range minutes[i].storedFields() {
			if j < len(s.Values) {
				*n = s.Values[j]
			}
		}
	}
	return minutes
}
