package fusefs

import (
	"strconv"
	"testing"
	"time"

	"lcfs/pkg/lcfs"
)

// TestFewGuesses walks a large tree in ten seconds, with no place known.
func TestFewGuesses(t *testing.T) {
	p, began, guesses := newDirPlaces(), time.Now(), 0
	for i := range 100_001 {
		if p.mayGuessMove(began.Add(time.Duration(i) * 100 * time.Microsecond)) {
			guesses++
		}
	}
	if guesses != 70 {
		t.Errorf("the mount guessed %d times, want 60 saved guesses and 10 new ones", guesses)
	}
}

// TestPlaceInUseStays lets many temporary directories come and go beside one that is in use.
func TestPlaceInUseStays(t *testing.T) {
	const used = lcfs.RootIno + 1
	p := newDirPlaces()
	p.noteEntry(place{lcfs.RootIno, "queue"}, used)
	for i := range 20 * maxPlaces {
		ino := used + 1 + lcfs.Ino(i)
		p.noteEntry(place{lcfs.RootIno, strconv.Itoa(i)}, ino)
		p.noteForget(ino)
	}
	if got := p.pathOf(lcfs.RootIno, used); got != "queue" || len(p.of) > maxPlaces {
		t.Errorf("the directory has the path %q, among %d places", got, len(p.of))
	}
}
