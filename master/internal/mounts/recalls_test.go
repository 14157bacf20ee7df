package mounts

import (
	"fmt"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/master/internal/sessions"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

func TestRecallsAreSummed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := &Mounts{table: sessions.New(time.Now(), 1, nil), byID: map[lcfs.SessionID]*mountStream{},
			tallies: tallies{of: map[lcfs.SessionID]*mountTally{}}}
		connect := func(place string) *mountStream {
			m := &mountStream{all: all, sid: lcfs.NewSessionID(), place: place}
			all.byID[m.sid] = m
			return m
		}
		a, b, c := connect("a:/m"), connect("b:/m"), connect("c:/m")
		recall := func(times int, dir lcfs.Ino, asker, holder *mountStream) {
			for range times {
				all.noteRecall(sessions.Conflict{Dir: dir, Asker: asker.sid, Holder: holder.sid})
			}
		}
		recall(50, 7, c, a)
		time.Sleep(recallWindow)
		recall(100, 8, b, c)
		recall(10, 9, b, a)
		recall(1, 10, b, c)
		recall(10, lcfs.WholeVolume, b, a)
		if got := describeRecalls(a.listRecalls()); got != "9 1 b:/m; 8 10 b:/m c:/m; rival b:/m 2" {
			t.Errorf("a gets %s", got)
		}
		if n := all.tallies.of[a.sid]; n.RecallsSuffered != 70 || n.RecallsCaused != 0 {
			t.Errorf("a has the tally %+v", n)
		}
		for dir := range lcfs.Ino(3 * maxRecalls) {
			time.Sleep(time.Second / maxRecalls)
			recall(1, 100+dir/2, b, a)
		}
		got := a.listRecalls()
		if len(got.Dirs) != listedDirs || math.Abs(got.Rivals[0].PerSecond-maxRecalls) > 2 {
			t.Errorf("a full log gives %s", describeRecalls(got))
		}
	})
}

func describeRecalls(r *wire.Recalls) (text string) {
	for _, d := range r.Dirs {
		text += fmt.Sprint(d.Ino, " ", d.PerSecond)
		for _, m := range d.Mounts {
			text += " " + m.Place
		}
		text += "; "
	}
	for _, m := range r.Rivals {
		text += fmt.Sprint("rival ", m.Place, " ", m.PerSecond)
	}
	return text
}
