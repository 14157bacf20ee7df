package term

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestConfirmedNow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ahead time.Duration
		term := &Term{Config: Config{Clock: func() time.Time { return time.Now().Add(ahead) }}}
		term.witnesses.began, term.witnesses.own = time.Now(), time.Duration(time.Now().UnixNano())
		want := func(when string, at time.Time) {
			t.Helper()
			if got := term.ConfirmedNow(); !got.Equal(at) {
				t.Errorf("%s: got %v, want %v", when, got, at)
			}
		}
		want("before the masters are asked", time.Unix(0, 0))
		term.NoteClocks(0)
		want("alone", time.Now())
		ahead = 1000 * time.Hour
		want("after a jump", time.Now())
		time.Sleep(doubtFor + time.Second)
		want("a day later", term.Now())
		term.NoteClocks(time.Now().UnixNano())
		time.Sleep(time.Hour)
		term.NoteClocks(0)
		want("beside a master that has disagreed", time.Now().Add(clockSlack))
		term.NoteClocks(term.Now().Add(time.Hour).UnixNano())
		want("beside a master that is ahead", term.Now())
	})
}
