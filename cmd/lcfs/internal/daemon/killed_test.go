package daemon

import (
	"fmt"
	"os"
	"testing"
)

// Go picks the thread of a holder that waits for a page, so a real holder shows these states only
// by chance.
func TestIsKilled(t *testing.T) {
	const none, term, kill = 0, 0x4000, 0x100
	for _, c := range []struct {
		what, state     string
		thread, process uint64 // pending signals
		want            bool
	}{
		{"another thread waits", "Z (zombie)", none, none, true},
		{"the first thread waits after SIGKILL", "D (disk sleep)", kill, kill | term, true},
		{"the first thread waits after another one has exited", "D (disk sleep)", kill, none, true},
		{"the first thread is about to end", "R (running)", none, kill, true},
		{"the first thread of a living process waits", "D (disk sleep)", none, term, false},
	} {
		process := t.TempDir()
		status := fmt.Sprintf("Name:\tlcfs-holder\nState:\t%s\nSigPnd:\t%016x\nShdPnd:\t%016x\nSigBlk:\t%016x\n",
			c.state, c.thread, c.process, kill)
		if err := os.WriteFile(process+"/status", []byte(status), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := isKilled(process); got != c.want {
			t.Errorf("%s: isKilled = %v", c.what, got)
		}
	}
}
