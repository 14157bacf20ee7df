package events

import (
	"testing"
	"time"

	"lcfs/internal/status"
)

func TestOffsite(t *testing.T) {
	_, leader := begin()
	see := func(o ...status.Offsite) []string {
		s := cluster(status.Alive)
		s.Offsite = o
		return leader.see(s, time.Hour)
	}
	o := status.Offsite{Address: "/usb", Bytes: 256 << 20}
	expect(t, see(o))
	o.LastCopy = leader.now
	expect(t, see(o), "/usb has a complete offsite copy of 256 MiB")
	o.LastCopy = leader.now
	expect(t, see(o))
	o.Overdue = true
	expect(t, see(o), "the offsite copy in /usb is overdue")
	o.Error = "it rains"
	expect(t, see(o), "the offsite run to /usb has failed: it rains")
	o.LostFiles = 2
	expect(t, see(o), "/usb has lost or changed 2 files of its offsite copies")
	expect(t, see(o))
	expect(t, see(), "/usb is no longer a destination of offsite copies")
	expect(t, see())
}
