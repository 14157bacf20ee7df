package caller

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

func TestInterruptionInStatus(t *testing.T) {
	alarm, term, hangUp := setOf(unix.SIGALRM), setOf(unix.SIGTERM), setOf(unix.SIGHUP)
	for name, row := range map[string]struct {
		signals threadSignals
		want    Interruption
	}{
		"taken by another thread": {threadSignals{}, Harmless},
		"timer":                   {threadSignals{pending: alarm, caught: alarm}, Harmless},
		"reload":                  {threadSignals{pending: hangUp, caught: hangUp}, Harmless},
		"Ctrl-Z":                  {threadSignals{pending: setOf(unix.SIGTSTP)}, Harmless},
		"blocked":                 {threadSignals{pending: term, blocked: term}, Harmless},
		"ignored":                 {threadSignals{pending: term, ignored: term}, Harmless},
		"timer under strace":      {threadSignals{pending: alarm, caught: alarm, isTraced: true}, Harmless},
		"handled":                 {threadSignals{pending: alarm | term, caught: alarm | term}, AskedToEnd},
		"fatal under a debugger":  {threadSignals{pending: hangUp, isTraced: true}, AskedToEnd},
		"fatal after a timer":     {threadSignals{pending: alarm | hangUp, caught: alarm}, Killed},
		"real-time":               {threadSignals{pending: setOf(64)}, Killed},
		"kill under a debugger":   {threadSignals{pending: setOf(unix.SIGKILL), isTraced: true}, Killed},
	} {
		if got := row.signals.interruption(); got != row.want {
			t.Errorf("%s: %d, want %d", name, got, row.want)
		}
	}
}

func TestInterruptionOf(t *testing.T) {
	for thread, want := range map[uint32]Interruption{0: Hidden, uint32(os.Getpid()): Harmless} {
		if got := InterruptionOf(thread); got != want {
			t.Errorf("thread %d: %d, want %d", thread, got, want)
		}
	}
}
