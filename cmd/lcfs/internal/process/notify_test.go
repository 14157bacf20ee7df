package process

import (
	"errors"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestReadySoon has a server wait for others: its manager hears that it is ready after half a
// minute, and what it waits for, so that the machine can go on with its boot.
func TestReadySoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		here, there := net.Pipe()
		defer here.Close()
		defer there.Close()
		hears := func(want string) {
			t.Helper()
			b := make([]byte, 100)
			if n, err := there.Read(b); err != nil || string(b[:n]) != want {
				t.Errorf("the manager hears %q, %v, want %q", b[:n], err, want)
			}
		}
		m := &ServiceManager{here}
		began := time.Now()
		ready := m.ReportReadySoon(t.Context(), "waiting")
		hears("READY=1\nSTATUS=waiting")
		if took := time.Since(began); took != bootLimit {
			t.Errorf("after %v", took)
		}
		go ready("serving")
		hears("READY=1\nSTATUS=serving")

		ready = m.ReportReadySoon(t.Context(), "waiting")
		go ready("serving at once")
		hears("READY=1\nSTATUS=serving at once")
		time.Sleep(2 * bootLimit)
		go m.ReportFailure(errors.New("two\nlines"))
		b := make([]byte, 100)
		if n, err := there.Read(b); err != nil || strings.Contains(string(b[:n]), "\n") {
			t.Errorf("after that the manager hears %q, %v", b[:n], err)
		}
	})
}
