package fusefs

import (
	"testing"
	"time"
)

// TestFewGuesses walks a large tree in ten seconds, with no place known.
func TestFewGuesses(t *testing.T) {
	p, began, guesses := newPlaces(), time.Now(), 0
	for i := range 100_001 {
		if p.takeGuess(began.Add(time.Duration(i) * 100 * time.Microsecond)) {
			guesses++
		}
	}
	if guesses != 70 {
		t.Errorf("the mount guessed %d times, want 60 saved guesses and 10 new ones", guesses)
	}
}
