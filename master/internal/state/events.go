package state

import (
	"cmp"
	"slices"
	"time"

	"lcfs/pkg/lcfs"
)

const (
	// MaxEvents is the number of events that the state keeps. A new event replaces the oldest.
	MaxEvents = 10_000
	// SampleEvery is the time that one sample covers.
	SampleEvery = time.Minute
	// MaxSamples is the number of samples that the state keeps: one day's worth.
	MaxSamples = int64(24 * time.Hour / SampleEvery)
)

// Event is an entry in the cluster's history, for operators to read.
type Event struct {
	Number uint64 // from 1 on, without a gap
	At     int64
	Kind   string // a short, stable name such as "server-dead"
	// Server and Object name the subject of the event. Both may be empty.
	Server lcfs.ServerID
	Object string // a disk, a mount, a snapshot
	Text   string // a sentence
}

func (e *Event) fields(c *codec) {
	u64Field(c, &e.Number)
	u64Field(c, &e.At)
	stringField(c, &e.Kind)
	stringField(c, &e.Server)
	stringField(c, &e.Object)
	stringField(c, &e.Text)
}

// Sample records the cluster's activity and fill level for one minute. Package events defines the
// Values; later releases may append more.
type Sample struct {
	At     int64
	Values []uint64
}

func (s *Sample) fields(c *codec) {
	u64Field(c, &s.At)
	listField(c, &s.Values, func(v *uint64) { u64Field(c, v) })
}

// LastReport is the value that the last event about a subject reported. With it, the next leader
// reports every later change, and reports nothing twice.
type LastReport struct{ Subject, Value string }

func (t *LastReport) fields(c *codec) {
	stringField(c, &t.Subject)
	stringField(c, &t.Value)
}

func eventKey(number uint64) []byte {
	return be.AppendUint32(tableKey(tEvent), uint32(number%MaxEvents))
}

func sampleKey(at int64) []byte {
	return be.AppendUint32(tableKey(tSample), uint32(at/int64(SampleEvery)%MaxSamples))
}

// recordEvents stores events, their LastReports and a sample.
func (t *tx) recordEvents(k *RecordEvents) *Result {
	if len(k.Events) > 0 {
		last := t.lastEvent()
		for _, e := range k.Events {
			last++
			e.Number = last
			t.putRecord(eventKey(last), &e)
		}
		t.putNumber(tableKey(tLastEvent), last)
	}
	for _, told := range k.Reports {
		if row := tableKey(tTold, []byte(told.Subject)); told.Value == "" {
			t.del(row)
		} else {
			t.putRecord(row, &told)
		}
	}
	if k.Sample.At > 0 {
		t.putRecord(sampleKey(k.Sample.At), &k.Sample)
	}
	return &Result{}
}

func (r *reader) lastEvent() uint64 { return r.readNumber(tableKey(tLastEvent)) }

// Events returns at most limit events with numbers above after, oldest first.
func (v *View) Events(after uint64, limit int) (events []Event) {
	last := v.r.lastEvent()
	if last > MaxEvents {
		after = max(after, last-MaxEvents)
	}
	for after < last && len(events) < min(limit, MaxList) {
		after++
		if e, ok := readRow(v.r, eventKey(after), parseRecord[Event]); ok {
			events = append(events, e)
		}
	}
	return events
}

// LastEvent returns the number of the newest event, 0 if there is none.
func (v *View) LastEvent() uint64 { return v.r.lastEvent() }

// LastReports returns the values of all LastReports, by subject.
func (v *View) LastReports() map[string]string {
	values := map[string]string{}
	for _, t := range readAllRows(v.r, tableKey(tTold), parseRecord[LastReport]) {
		values[t.Subject] = t.Value
	}
	return values
}

// LastReport returns the value of a subject's LastReport, or "".
func (v *View) LastReport(subject string) string {
	t, _ := readRow(v.r, tableKey(tTold, []byte(subject)), parseRecord[LastReport])
	return t.Value
}

// Samples returns the samples taken at since or later, oldest first.
func (v *View) Samples(since time.Time) []Sample {
	samples := slices.DeleteFunc(readAllRows(v.r, tableKey(tSample), parseRecord[Sample]),
		func(s Sample) bool { return s.At < since.UnixNano() })
	slices.SortFunc(samples, func(a, b Sample) int { return cmp.Compare(a.At, b.At) })
	return samples
}
