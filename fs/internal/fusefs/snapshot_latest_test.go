package fusefs

import (
	"testing"
	"time"
)

// TestShellPinEnds has a shell that has read a file in a snapshot come back the next day.
func TestShellPinEnds(t *testing.T) {
	now := time.Now()
	p := pins{shell: 7, shellAt: now}
	if soon, later := p.shellPin(now.Add(time.Second)), p.shellPin(now.Add(24*time.Hour)); soon != 7 || later != 0 {
		t.Errorf("the shell keeps snapshot %d after a second, and %d after a day; want 7 and 0", soon, later)
	}
}
