package metadata

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

type turnRecorder struct {
	Master
	released []uint64
}

func (m *turnRecorder) ReleaseTurn(number uint64) { m.released = append(m.released, number) }

// TestPatience has an operation of a near mount lose again and again.
func TestPatience(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &turnRecorder{}
		v := &DB{master: m, cache: &cache{}, fetch: &fetcher{roundTrip: func() time.Duration { return 0 }}}
		var c contest
		if v.nextFirmTurn(&c) != nil {
			t.Error("the first loss asks for a firm turn")
		}
		time.Sleep(maxPatience)
		first, second := v.nextFirmTurn(&c), v.nextFirmTurn(&c)
		if first == nil || first.Wide || !second.Wide || second.Millis != 2*first.Millis ||
			!slices.Equal(m.released, []uint64{first.Number}) {
			t.Errorf("asks for %v and %v, and releases %v", first, second, m.released)
		}
	})
}

// TestAskingForTenures counts the requests for a tenure among 100 changes of a directory.
func TestAskingForTenures(t *testing.T) {
	for name, c := range map[string]struct {
		roundTrip          time.Duration
		foreign, journaled uint64 // changes in between
		want               int
	}{
		"near":          {0, 1, worthwhile, 0},
		"only writer":   {time.Minute, 0, worthwhile, 0},
		"used":          {time.Minute, 1, worthwhile, 98},
		"unused":        {time.Minute, 1, 0, 6},
		"never granted": {time.Minute, 1, 0, 98},
	} {
		var all tenures
		dir, asked := &Node{Rec: meta.Inode{Ino: 1, Mode: meta.TypeDir, V: 1}}, 0
		for range 100 {
			dir.kept += c.foreign
			all.journaled += c.journaled
			if all.countChange(&batch{touched: []*Node{dir}}, c.roundTrip) > 0 {
				if asked++; name != "never granted" {
					all.noteWriteLeases([]lcfs.Ino{1})
				}
			}
		}
		if asked != c.want {
			t.Errorf("%s: %d requests, want %d", name, asked, c.want)
		}
	}
}
