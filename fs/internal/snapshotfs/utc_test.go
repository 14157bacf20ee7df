package snapshotfs

import (
	"context"
	"testing"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// TestFindUTC has scheduled and named snapshots, three in one second, one after the leader's clock
// went back, and a temporary one.
func TestFindUTC(t *testing.T) {
	at := func(d time.Duration) int64 { return time.Date(2026, 12, 20, 14, 0, 0, 0, time.UTC).Add(d).UnixNano() }
	r := &wire.Snapshots{Snapshots: []*wire.Snapshot{
		{Number: 1, Name: "2026-12-20_23.00", Taken: at(0), Scheduled: true},
		{Number: 2, Name: "a", Taken: at(time.Millisecond)},
		{Number: 4, Name: "b", Taken: at(999 * time.Millisecond)},
		{Number: 5, Name: "c", Taken: at(time.Second)},
		{Number: 6, Name: "d", Taken: at(-time.Hour)},
	}, Temporary: []*wire.Snapshot{{Number: 3, Name: "temporary", Taken: at(time.Minute)}}}
	all := newTree(t, &masters{}).all
	all.cache.master = fixed{answer: r}
	for name, want := range map[string]string{"14.00.00": "2026-12-20_23.00", "14.00.01": "a", "14.00.02": "b",
		"14.00.03": "c", "13.00.00": "d", "14.00.04": "", "14.01.00": ""} {
		s, err := all.FindUTC(t.Context(), "@GMT-2026.12.20-"+name)
		if want == "" && lcfs.KindOf(err) != lcfs.NotFound || want != "" && (err != nil || s.Name != want) {
			t.Errorf("%s is %v, %v; want %q", name, s, err, want)
		}
	}
}

// fixed is a master with one answer.
type fixed struct {
	Master
	answer *wire.Snapshots
}

func (f fixed) Snapshots(context.Context) (*wire.Snapshots, error) { return f.answer, nil }
