package harness

import (
	"testing"
	"testing/synctest"
	"time"
)

// Patience is how long a test waits for something that must happen.
const Patience = 2 * time.Minute

// RunInVirtualTime runs a test in a bubble of testing/synctest, whose clock begins at the present.
// The test may call neither t.Run nor t.Parallel. After its cleanups, goroutines have a minute in
// which to end; a goroutine that stays fails the test.
func RunInVirtualTime(t *testing.T, test func(*testing.T)) { RunInVirtualTimeAt(t, time.Now(), test) }

// RunInVirtualTimeAt is RunInVirtualTime with a clock that begins at start.
func RunInVirtualTimeAt(t *testing.T, start time.Time, test func(*testing.T)) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(start)) // the bubble begins in 2000, before every certificate
		t.Cleanup(func() { time.Sleep(time.Minute) })
		test(t)
	})
}

// Await polls until ok returns true, and fails the test if that takes longer than Patience.
func Await(t testing.TB, what string, ok func() bool) {
	t.Helper()
	for began := time.Now(); !ok(); time.Sleep(min(time.Millisecond+time.Since(began)/8, 250*time.Millisecond)) {
		if time.Since(began) > Patience {
			t.Fatalf("waited %v in vain for %s", Patience, what)
		}
	}
}
