package state

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"
)

// TestEvents: the newest stay, in order, under numbers of their own.
func TestEvents(t *testing.T) {
	m, index := newFormattedMachine(t)
	defer m.Close()
	const batch = 7
	for n := 0; n < MaxEvents+batch; n += batch {
		var k RecordEvents
		for i := range batch {
			k.Events = append(k.Events, Event{At: int64(n + i), Kind: "test", Text: fmt.Sprint(n + i + 1)})
		}
		index++
		if r := applyTo(t, m, index, 1, &k); r.Kind != 0 {
			t.Fatal(r.Err())
		}
	}
	m.View(func(v *View) {
		last := v.LastEvent()
		got := v.Events(0, 2)
		if len(got) != 2 || got[0].Number != last-MaxEvents+1 || got[0].Text != fmt.Sprint(got[0].Number) {
			t.Errorf("the oldest of %d are %v", last, got)
		}
		if got = v.Events(last-1, 10); len(got) != 1 || got[0].Number != last {
			t.Errorf("the newest of %d is %v", last, got)
		}
		if got = v.Events(last, 10); len(got) != 0 {
			t.Errorf("behind the newest are %v", got)
		}
	})
}

// TestSamples: there is one for each minute of the last day.
func TestSamples(t *testing.T) {
	m, index := newFormattedMachine(t)
	defer m.Close()
	at := time.Date(2026, 12, 24, 13, 30, 0, 0, time.UTC)
	for i := range MaxSamples + 3 {
		index++
		sample := Sample{At: at.Add(time.Duration(i) * SampleEvery).UnixNano(), Values: []uint64{uint64(i)}}
		if r := applyTo(t, m, index, 1, &RecordEvents{Sample: sample}); r.Kind != 0 {
			t.Fatal(r.Err())
		}
	}
	m.View(func(v *View) {
		got := v.Samples(at)
		first, last := got[0], got[len(got)-1]
		if int64(len(got)) != MaxSamples || first.Values[0] != 3 || last.Values[0] != uint64(MaxSamples+2) {
			t.Errorf("%d from %v to %v", len(got), first, last)
		}
		if got = v.Samples(time.Unix(0, last.At)); !slices.Equal(got[0].Values, last.Values) || len(got) != 1 {
			t.Errorf("since the last: %v", got)
		}
	})
}

// TestLastReports checks that the state keeps a LastReport until an empty one deletes it.
func TestLastReports(t *testing.T) {
	m, index := newFormattedMachine(t)
	defer m.Close()
	for _, step := range []struct{ tell, want []LastReport }{
		{[]LastReport{{"a", "1"}, {"b", "1"}}, []LastReport{{"a", "1"}, {"b", "1"}}},
		{[]LastReport{{"b", "2"}}, []LastReport{{"a", "1"}, {"b", "2"}}},
		{[]LastReport{{"a", ""}}, []LastReport{{"b", "2"}}},
	} {
		index++
		if r := applyTo(t, m, index, 1, &RecordEvents{Reports: step.tell}); r.Kind != 0 {
			t.Fatal(r.Err())
		}
		want := map[string]string{}
		for _, told := range step.want {
			want[told.Subject] = told.Value
		}
		m.View(func(v *View) {
			if got := v.LastReports(); !maps.Equal(got, want) {
				t.Errorf("after %v: %v, want %v", step.tell, got, want)
			}
		})
	}
}

func TestOptions(t *testing.T) {
	m, index := newFormattedMachine(t)
	defer m.Close()
	for _, value := range []string{"a", "b", ""} {
		index++
		if r := applyTo(t, m, index, 1, &SetOption{Name: "x", Value: value}); r.Kind != 0 {
			t.Fatal(r.Err())
		}
		m.View(func(v *View) {
			if got := v.Option("x"); got != value {
				t.Errorf("%q, want %q", got, value)
			}
		})
	}
}
